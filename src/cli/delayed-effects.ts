/** For every command after which the KMS refuses an application that runs. Its agent can then renew no SVID. */
export const LOSE_MUTUAL_TLS = 'They lose mutual TLS when their certificate ends, by default within the hour.';
