"""Serves `/analyze` with Presidio's own request type and engine. Its server is published only as a container image.

The argument is a folder that contains spaCy's model `en_core_web_sm`.
"""

import json
import sys
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path

import spacy
from presidio_analyzer import AnalyzerEngine, AnalyzerRequest
from presidio_analyzer.nlp_engine import SpacyNlpEngine

nlp = SpacyNlpEngine()
nlp.nlp = {"en": spacy.load(next(Path(sys.argv[1]).glob("**/en_core_web_sm-*/config.cfg")).parent)}
engine = AnalyzerEngine(nlp_engine=nlp)


class Handler(BaseHTTPRequestHandler):
    def do_POST(self):
        assert self.path == "/analyze"
        request = AnalyzerRequest(json.loads(self.rfile.read(int(self.headers["content-length"]))))
        results = engine.analyze(
            request.text, request.language, entities=request.entities, score_threshold=request.score_threshold
        )
        self.send_response(200)
        self.end_headers()
        self.wfile.write(json.dumps([result.to_dict() for result in results], default=str).encode())


server = HTTPServer(("127.0.0.1", 0), Handler)
print(f"listening on http://127.0.0.1:{server.server_port}", flush=True)
server.serve_forever()
