#!/usr/bin/env bash
# Installs the Python clients of requirements.txt in DIRECTORY/venv: bench/kafka/venv.sh DIRECTORY
set -euo pipefail
folder=${1:?usage: venv.sh DIRECTORY}
requirements=$(dirname "$0")/requirements.txt
mkdir -p "$folder"
# Several tests may start at once.
exec 9>"$folder/venv.lock"
flock 9
if ! cmp -s "$requirements" "$folder/requirements.txt"; then
    python3 -m venv "$folder/venv"
    "$folder/venv/bin/pip" install --quiet --disable-pip-version-check -r "$requirements"
    cp "$requirements" "$folder/"
fi
