-- The roles of a policy database. A superuser runs this once with psql, connected to that database.
\set owner_password `cat "$POSTGRES_PASSWORD_FILE"`
\set service_password `cut -d : -f 5 "$SERVICE_PGPASS"`

-- The first import creates the table. Its owner can rewrite the history, so nobody uses this role for an edit.
CREATE ROLE policy_owner LOGIN PASSWORD :'owner_password';
GRANT CREATE ON SCHEMA public TO policy_owner;

CREATE ROLE policy_service LOGIN PASSWORD :'service_password';
ALTER DEFAULT PRIVILEGES FOR ROLE policy_owner GRANT SELECT ON TABLES TO policy_service;

-- Each person and each pipeline gets a login of its own in this role, since the history names that login.
CREATE ROLE policy_editors;
ALTER DEFAULT PRIVILEGES FOR ROLE policy_owner GRANT SELECT, INSERT ON TABLES TO policy_editors;
