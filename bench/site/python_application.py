"""An application that is nothing but the Python SDK's endpoint. Its arguments are the agent's socket and a port."""

import sys

import uvicorn
from dstack import AsyncDstackClient

endpoint = AsyncDstackClient(sys.argv[1]).attestation_endpoint()
uvicorn.run(endpoint, host="127.0.0.1", port=int(sys.argv[2]), log_level="warning")
