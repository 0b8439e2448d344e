# The KMS for step 5 of the dstack-cloud guide "Run a dstack-kms CVM on GCP". It is complete once that guide's auth service
# is added at the end, and what stands in <angle brackets> is replaced: docs/guides/gcp.md has the commands.
# All of this text is measured, and the vTPM opens the machine's disk only for that measurement. NEVER EDIT IT FOR A RUNNING
# KMS: the root keys are on that disk. Start a second KMS from the new file, and let it join.

x-configuration: &configuration |
  [core]
  cert_dir = "/var/lib/kms/keys"
  profile = "strict-3"
  # What this KMS lacks, and why (docs/reference/weaknesses.md). Take out each reason that is not yours.
  accept = [
    "no-session-binding",  # The boot flow of dstack's OS images cannot bind a session.
    "open-onboard",        # Keep the port in a private network until the KMS has its keys.
    "open-handover",       # Without an admin port, nobody could open a window for the next KMS.
    "unpinned-root",       # The first KMS only: it has no root to name yet.
    "unwatched-audit-log", # The first KMS only: it has no peer yet.
    "plain-http-policy",   # The call does not leave this machine.
    "gcp-vtpm",            # On Google Cloud you trust Google, whose vTPM also opens this machine's disk.
    "unlisted-gcp-images", # A list could lock out the next KMS after an update by Google: see docs/guides/gcp.md.
  ]
  # Machines in other projects of Google Cloud get nothing. List the projects of all your KMSs and applications.
  gcp_projects = ["<project number>"]
  # Applications get no certificate for these names. List all other KMSs, also those that you plan.
  reserved_names = ["<DNS name of another KMS>"]
  attestation.collateral_cache_dir = "/var/lib/kms/cache/collateral"
  # The first KMS has none of the next three settings: it waits for Onboard.Bootstrap. Every other gets its keys by them.
  expected_root = "<root public key>"
  join = ["https://<another KMS>:12001"]
  onboard.auto_bootstrap_domain = "<DNS name of this KMS>"
  # For the Onboard page in a browser.
  onboard.allowed_hosts = ["<DNS name of this KMS>"]

  [core.auth_api]
  type = "webhook"
  webhook.url = "http://auth-api:8000"

  [core.image]
  # Only for guests on hosts of your own, before dstack 0.6. Those on GCP and enclaves need no files.
  download_url = "https://download.dstack.org/os-images/mr_{OS_IMAGE_HASH}.tar.gz"
  cache_dir = "/var/lib/kms/cache"

configs:
  kms.toml:
    content: *configuration

volumes:
  keys:
  # Of the auth service.
  auth-state:

services:
  kms:
    # By digest: a tag can be moved to another image after the measurement was registered.
    image: <registry>/dstack-kms@sha256:<digest>
    restart: always
    depends_on: [auth-api]
    ports:
      - "12001:8000"
    volumes:
      # The guest agent, which makes the evidence of this KMS.
      - /var/run/dstack.sock:/var/run/dstack.sock
      # The root keys, on the encrypted disk of the machine.
      - keys:/var/lib/kms
    configs:
      - source: kms.toml
        target: /etc/kms/kms.toml
    labels:
      # Compose keeps a container when only the content of a config changes, but replaces it when a label does.
      configuration: *configuration
    cap_drop: [ALL]
    security_opt: ["no-new-privileges:true"]
    # About four times the peak under overload (docs/performance.md).
    mem_limit: 1g
    logging:
      driver: json-file
      options: { max-size: 50m, max-file: "4" }

