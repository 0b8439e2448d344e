# A KMS as a dstack application: this text is the `docker_compose_file` of its app-compose.json, so all of it is measured.
# Replace what stands in <angle brackets>. The measurement of the machine changes with every change here:
# docs/guides/registering-a-kms.md says how to compute and register it.

services:
  kms:
    # By digest: a tag can be moved to another image after the measurement was registered.
    image: <registry>/dstack-kms@sha256:<digest>
    restart: always
    ports:
      - "8000:8000"
    volumes:
      # The guest agent, which makes the evidence of this KMS.
      - /var/run/dstack.sock:/var/run/dstack.sock
      # The root keys, on the encrypted disk of the machine.
      - keys:/var/lib/kms
    configs:
      - source: kms.toml
        target: /etc/kms/kms.toml
    # Not `read_only`: Compose copies the configuration into the container, and refuses that for a read-only service.
    # The KMS runs as an unprivileged user, and root owns its program and its configuration.
    cap_drop: [ALL]
    security_opt: ["no-new-privileges:true"]
    logging:
      driver: json-file
      options: { max-size: 50m, max-file: "4" }

volumes:
  keys:

configs:
  kms.toml:
    content: |
      [core]
      cert_dir = "/var/lib/kms/keys"
      # `k256_pubkey` of the root. Leave this line out only until the first KMS has made one.
      expected_root = "<root public key>"
      # KMSs with that root. An empty KMS gets its keys from them. Leave the line out for the first KMS.
      join = ["https://<another KMS>:8000"]

      [core.onboard]
      auto_bootstrap_domain = "<DNS name of this KMS>"

      [core.auth_api]
      type = "webhook"
      # Says which applications and which KMSs get keys. It cannot stand in this file: it lists the measurement of this
      # KMS, which covers this file.
      webhook.url = "https://<policy service>"
