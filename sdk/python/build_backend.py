"""Builds the package with flit_core, from a copy of the files below.

flit_core alone would pack everything in the folder dstack, also a .env or an editor's backup.
"""

import os
import shutil
import tempfile
from collections.abc import Callable
from pathlib import Path
from typing import Any

from flit_core import buildapi

# scripts/packed-sources.ts of dstack-node writes this list.
FILES = [
    "LICENSE",
    "README.md",
    "build_backend.py",
    "dstack/__init__.py",
    "dstack/_address.py",
    "dstack/_answer.py",
    "dstack/_async_base_client.py",
    "dstack/_async_client.py",
    "dstack/_async_client_v1.py",
    "dstack/_async_connection.py",
    "dstack/_attempts.py",
    "dstack/_attestation_endpoint.py",
    "dstack/_base_client.py",
    "dstack/_call_queue.py",
    "dstack/_calls.py",
    "dstack/_calls_v1.py",
    "dstack/_certificate_key.py",
    "dstack/_challenge.py",
    "dstack/_client.py",
    "dstack/_client_v1.py",
    "dstack/_connection.py",
    "dstack/_endpoint_evidence.py",
    "dstack/_endpoint_query.py",
    "dstack/_error.py",
    "dstack/_exchange.py",
    "dstack/_idle.py",
    "dstack/_keys.py",
    "dstack/_messages.py",
    "dstack/_missing_value.py",
    "dstack/_pending.py",
    "dstack/_results.py",
    "dstack/_secret.py",
    "dstack/_site_batches.py",
    "dstack/_site_keys.py",
    "dstack/_site_places.py",
    "dstack/_site_statement.py",
    "dstack/_socket_reader.py",
    "dstack/_warnings.py",
    "dstack/py.typed",
    "pyproject.toml",
]

build_editable = buildapi.build_editable
prepare_metadata_for_build_wheel = buildapi.prepare_metadata_for_build_wheel


def build_wheel(wheel_directory: str, config_settings: Any = None, metadata_directory: Any = None) -> str:
    return _build_from_copy(buildapi.build_wheel, wheel_directory)


def build_sdist(sdist_directory: str, config_settings: Any = None) -> str:
    return _build_from_copy(buildapi.build_sdist, sdist_directory)


def _build_from_copy(build: Callable[[str], str], directory: str) -> str:
    source, target = os.getcwd(), os.path.abspath(directory)
    with tempfile.TemporaryDirectory() as copy:
        for name in FILES:
            Path(copy, name).parent.mkdir(exist_ok=True, parents=True)
            shutil.copy2(name, Path(copy, name))
        os.chdir(copy)
        try:
            return build(target)
        finally:
            os.chdir(source)
