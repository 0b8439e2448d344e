"""Builds the package with flit_core, from a copy of the files that match PATTERNS.

flit_core alone would pack everything in the folder dstack, also a .env or an editor's backup.
"""

import os
import shutil
import tempfile
from collections.abc import Callable
from glob import glob
from pathlib import Path
from typing import Any

from flit_core import buildapi

PATTERNS = ["LICENSE", "README.md", "build_backend.py", "dstack/*.py", "dstack/py.typed", "pyproject.toml"]

build_editable = buildapi.build_editable
prepare_metadata_for_build_wheel = buildapi.prepare_metadata_for_build_wheel


def build_wheel(wheel_directory: str, config_settings: Any = None, metadata_directory: Any = None) -> str:
    return _build_from_copy(buildapi.build_wheel, wheel_directory)


def build_sdist(sdist_directory: str, config_settings: Any = None) -> str:
    return _build_from_copy(buildapi.build_sdist, sdist_directory)


def _build_from_copy(build: Callable[[str], str], directory: str) -> str:
    source, target = os.getcwd(), os.path.abspath(directory)
    with tempfile.TemporaryDirectory() as copy:
        for name in (name for pattern in PATTERNS for name in glob(pattern)):
            Path(copy, name).parent.mkdir(exist_ok=True, parents=True)
            shutil.copy2(name, Path(copy, name))
        os.chdir(copy)
        try:
            return build(target)
        finally:
            os.chdir(source)
