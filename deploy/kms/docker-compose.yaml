# A KMS as a dstack application. `dstack fleet apply` writes such a file for each replica. For a machine that you make
# by hand (docs/reference/kms-by-hand.md), replace what stands in <angle brackets>.
# All of this text is measured, and the key of the machine's disk depends on it. NEVER EDIT IT FOR A RUNNING KMS: that
# machine could no longer open the disk with the root keys. Start a second KMS from the new file, and let it join.

x-configuration: &configuration |
  [core]
  cert_dir = "/var/lib/kms/keys"
  # Older records are deleted, so save them before that. The disk must hold the others (docs/performance.md).
  audit.retention_days = 400
  # The first KMS has none of the next three settings: it waits for Onboard.Bootstrap. Every other gets its keys by them.
  expected_root = "<root public key>"
  join = ["https://<another KMS>"]
  onboard.auto_bootstrap_domain = "<DNS name of this KMS>"
  # For the Onboard page in a browser.
  onboard.allowed_hosts = ["<DNS name of this KMS>"]

  # Opens port 8001 for handovers, backups, rotations and the audit log. Keep the token like a backup.
  admin.auth_token_hash = "<SHA-256 of the admin token>"

  # Any two of these people together can restore the root keys (docs/guides/backup.md).
  [core.backup]
  threshold = 2
  holders = [
    { name = "security", recipient = "<public key of security>" },
    { name = "operations", recipient = "<public key of operations>" },
    { name = "escrow", recipient = "<public key of escrow>" },
  ]

  [core.auth_api]
  # Says which applications and which KMSs get keys. It cannot stand in this file: it lists the measurement of this
  # KMS, which covers this file.
  webhook.url = "https://<policy service>"
  # Your own CA of that service and a spare, in PEM (docs/guides/policy-service.md). Indent every line like this one.
  webhook.ca = """
  <content of pins.pem>
  """

  [core.image]
  # Guests before dstack 0.6 are compared with the files of their OS image, which are checked against its hash.
  download_url = "https://download.dstack.org/os-images/mr_{OS_IMAGE_HASH}.tar.gz"
  cache_dir = "/var/lib/kms/cache"

services:
  kms:
    # Of dstack-node 0.8 or later: an earlier one has unsafe defaults.
    # By digest: a tag can be moved to another image after the measurement was registered.
    image: <registry>/dstack-kms@sha256:<digest>
    restart: always
    ports:
      - "8000:8000"
      - "8001:8001"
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
    # Not `read_only`: Compose copies the configuration into the container, and refuses that for a read-only service.
    # The KMS runs as an unprivileged user, and root owns its program and its configuration.
    cap_drop: [ALL]
    security_opt: ["no-new-privileges:true"]
    # About four times the peak under overload (docs/performance.md).
    mem_limit: 1g
    logging:
      driver: json-file
      options: { max-size: 50m, max-file: "4" }

volumes:
  keys:

configs:
  kms.toml:
    content: *configuration
