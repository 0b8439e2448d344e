services:
  signer:
    # The image of the Containerfile. Add its digest before you deploy: …@sha256:…
    image: registry.example.com/signer:1
    environment:
      # Sealed. The machine opens it at boot and hands it to Compose.
      API_TOKEN: ${API_TOKEN}
      GREETING: hello
      DOMAIN: localhost
      # Not on SEV-SNP or under upstream's KMS, where the key of an attested certificate can fetch all keys.
      ATTESTED_TLS: 'false'
    ports:
      - '8443:8443'
    volumes:
      - /var/run/dstack.sock:/var/run/dstack.sock
    healthcheck:
      test: [CMD, python3, -c, "import socket; socket.create_connection(('127.0.0.1', 8443))"]
      interval: 5s
    read_only: true
    tmpfs:
      - /tmp
    restart: unless-stopped
