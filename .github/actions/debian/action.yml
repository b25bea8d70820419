name: Prepare a Debian container
description: Installs micromamba and Python in a job's container, and lets Git read the checkout.

runs:
  using: composite
  steps:
    - uses: mamba-org/setup-micromamba@v3
    # actions/setup-python installs a build for the runner's glibc, which is newer than the container's.
    - run: |
        micromamba create --yes --quiet --prefix /opt/python --override-channels --channel conda-forge \
          "python=$(cat .python-version)"
        echo /opt/python/bin >>"$GITHUB_PATH"
      shell: bash
    # The checkout belongs to the runner's user, and not to the container's root.
    - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      shell: bash
