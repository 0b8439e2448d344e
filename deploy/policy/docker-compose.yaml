# The policy service of a KMS fleet (docs/guides/policy-service.md). Whoever controls this machine controls every key.
name: dstack-policy

services:
  policy:
    # The lean image lacks this command.
    image: dstack-kms:latest
    # `docker load` provides the image. Anybody could publish one under this name in a registry.
    pull_policy: never
    restart: unless-stopped
    command: policy serve --policy /policy/policy.json --listen 0.0.0.0:8443 --cert /tls/cert.pem --key /tls/key.pem
    user: "${FILE_OWNER:?put the uid:gid that owns tls/key.pem into .env}"
    ports:
      - "8443:8443"
    # These are folders, because an edit replaces the file. A mount of the file alone would keep showing the old one.
    volumes:
      - { type: bind, source: ./policy, target: /policy, read_only: true }
      - { type: bind, source: ./tls, target: /tls, read_only: true }
    healthcheck:
      # The image has neither a shell nor curl, and the certificate does not name this address. So only its end is checked.
      test:
        - CMD
        - /usr/lib/dstack/node
        - --eval
        - "https.get('https://127.0.0.1:8443/health', { rejectUnauthorized: false }, (response) => process.exit(response.statusCode === 200 && Date.parse(response.socket.getPeerCertificate().valid_to) > Date.now() ? 0 : 1))"
      interval: 10s
      timeout: 5s
      start_period: 30s
    # After SIGTERM, requests have 10 seconds to finish. Docker's default would kill the service at that moment.
    stop_grace_period: 15s
    read_only: true
    cap_drop: [ALL]
    security_opt: ["no-new-privileges:true"]
    # About twice the peak with the largest policy file (docs/performance.md).
    mem_limit: 1g
    logging:
      driver: json-file
      options: { max-size: 50m, max-file: "4" }
