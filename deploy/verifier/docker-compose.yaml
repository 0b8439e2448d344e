# The Verifier service for programs on this machine (docs/guides/verifier-service.md).
name: dstack-verifier

services:
  verifier:
    image: dstack-verifier:latest
    # `docker load` provides the image. Anybody could publish one under this name in a registry.
    pull_policy: never
    restart: unless-stopped
    ports:
      # Loopback only: the service speaks plain HTTP, and does not sign its responses.
      - "127.0.0.1:8080:8080"
    volumes:
      - type: bind
        source: ./dstack-verifier.toml
        target: /etc/dstack/dstack-verifier.toml
        read_only: true
      - cache:/var/lib/dstack-verifier
    healthcheck:
      # The image has neither a shell nor curl.
      test:
        - CMD
        - /usr/local/lib/dstack/node
        - --eval
        - "http.get('http://127.0.0.1:8080/health', (response) => process.exit(response.statusCode === 200 ? 0 : 1))"
      interval: 10s
      timeout: 5s
      start_period: 30s
    # After SIGTERM, requests have 10 seconds to finish. Docker's default would kill the service at that moment.
    stop_grace_period: 15s
    read_only: true
    cap_drop: [ALL]
    security_opt: ["no-new-privileges:true"]
    # About four times the peak under overload (docs/performance.md).
    mem_limit: 1g
    logging:
      driver: json-file
      options: { max-size: 50m, max-file: "4" }

volumes:
  cache:
