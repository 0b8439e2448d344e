# A KMS on Google Cloud. `describe_kms` in functions.sh fills in the image and the settings (docs/guides/cloud.md).
# All of this text is measured, and the vTPM opens the machine's disk only for that measurement. NEVER EDIT IT FOR A RUNNING
# KMS: the root keys are on that disk. Start another KMS from the new file, and let it join.

configs:
  kms.toml:
    content: |
      <settings>

volumes:
  keys:

services:
  kms:
    # By digest: a tag can be moved to another image after the measurement was registered.
    image: <image>
    restart: always
    ports:
      - "12001:8000"
      # The admin port.
      - "8001:8001"
    # The API keys of the chain's providers, from prelaunch.sh. They are not measured.
    environment: [A_KEY, B_KEY, C_KEY]
    volumes:
      # The guest agent, which makes the evidence of this KMS.
      - /var/run/dstack.sock:/var/run/dstack.sock
      # The root keys, on the encrypted disk of the machine.
      - keys:/var/lib/kms
    configs:
      - source: kms.toml
        target: /etc/kms/kms.toml
    cap_drop: [ALL]
    security_opt: ["no-new-privileges:true"]
    # About four times the peak under overload (docs/performance.md).
    mem_limit: 1g
    logging:
      driver: json-file
      options: { max-size: 50m, max-file: "4" }
