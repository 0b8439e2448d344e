# PostgreSQL, two instances of the policy service, and a balancer before them. `dstack policy setup` writes the files that
# they need (docs/guides/policy-service.md).
# Whoever controls this machine, or administers this database, controls every key.
name: dstack-policy

x-confined: &confined
  restart: unless-stopped
  user: "${FILE_OWNER:?run sh start, which puts the uid:gid that owns this folder into .env}"
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  logging:
    driver: json-file
    options: { max-size: 50m, max-file: "4" }

x-instance: &instance
  <<: *confined
  # The lean image lacks the client of PostgreSQL.
  image: dstack-kms:latest
  # `docker load` provides the image. Anybody could publish one under this name in a registry.
  pull_policy: never
  command:
    - policy
    - serve
    - --policy=postgresql://policy_service@database/policy?sslrootcert=/tls/pins.pem
    - --listen=0.0.0.0:8443
    - --cert=/tls/cert.pem
    - --key=/tls/key.pem
  environment:
    PGPASSFILE: /tls/pgpass
  volumes:
    - { type: bind, source: ./service, target: /tls, read_only: true }
  healthcheck:
    # The image has neither a shell nor curl, and the certificate does not name this address. So only its end is checked.
    test:
      - CMD
      - /usr/lib/dstack/node
      - --eval
      - "https.get('https://127.0.0.1:8443/health', { rejectUnauthorized: false }, (response) => process.exit(response.statusCode === 200 && Date.parse(response.socket.getPeerCertificate().valid_to) > Date.now() ? 0 : 1))"
    interval: 10s
    timeout: 5s
    start_period: 60s
  # After SIGTERM, requests have 10 seconds to finish. Docker's default would kill the service at that moment.
  stop_grace_period: 15s
  read_only: true
  # About twice the peak with the largest policy (docs/performance.md).
  mem_limit: 1g

services:
  database:
    <<: *confined
    image: postgres:17
    command: >-
      -c ssl=on -c ssl_cert_file=/private/cert.pem -c ssl_key_file=/private/key.pem
      -c hba_file=/etc/postgresql/pg_hba.conf
    environment:
      POSTGRES_DB: policy
      POSTGRES_PASSWORD_FILE: /private/owner-password
      SERVICE_PGPASS: /service-pgpass
    # Editors connect here.
    ports:
      - "5432:5432"
    volumes:
      - { type: bind, source: ./data, target: /var/lib/postgresql/data }
      - { type: bind, source: ./private, target: /private, read_only: true }
      - { type: bind, source: ./service/pgpass, target: /service-pgpass, read_only: true }
      - { type: bind, source: ./pg_hba.conf, target: /etc/postgresql/pg_hba.conf, read_only: true }
      # The image runs these two only when it finds the folder of the data empty.
      - { type: bind, source: ./roles.sql, target: /docker-entrypoint-initdb.d/1-roles.sql, read_only: true }
      - { type: bind, source: ./first-start.sql, target: /docker-entrypoint-initdb.d/2-first-start.sql, read_only: true }

  policy-a: *instance
  policy-b: *instance

  # It passes TLS through, so it can forge no decision.
  balancer:
    <<: *confined
    image: haproxy:3.0
    ports:
      - "8443:8443"
    volumes:
      - { type: bind, source: ./haproxy.cfg, target: /usr/local/etc/haproxy/haproxy.cfg, read_only: true }
    read_only: true
