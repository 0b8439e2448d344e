version: v2
modules:
  - path: proto
lint:
  use:
    - STANDARD
    - COMMENTS
  except:
    # The wire names below are older than this project and must not change:
    # message names are shared by several methods of the existing services.
    - RPC_REQUEST_STANDARD_NAME
    - RPC_RESPONSE_STANDARD_NAME
    - RPC_REQUEST_RESPONSE_UNIQUE
    - SERVICE_SUFFIX
  ignore:
    # Public protocols of the gRPC project: their names are theirs.
    - proto/grpc
    # Likewise those of SPIFFE.
    - proto/spiffe
breaking:
  # Covers the wire, JSON names and the generated code, which is published too.
  use:
    - FILE
    - FIELD_NO_DELETE_UNLESS_NUMBER_RESERVED
    - FIELD_NO_DELETE_UNLESS_NAME_RESERVED
  except:
    # A field may go with its step in the changelog, if its number and its name are reserved.
    - FIELD_NO_DELETE
  ignore_only:
    # Until the baseline is that of dstack-node 0.9: `auth_api_info` and `KmsKeys.attestation` took upstream's numbers,
    # and GetSealedEnvPubKey its request, which extends `AppId`.
    FIELD_NO_DELETE_UNLESS_NAME_RESERVED:
      - proto/dstack/kms/v1/kms.proto
    RPC_SAME_REQUEST_TYPE:
      - proto/dstack/kms/v1/kms.proto
