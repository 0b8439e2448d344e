/** Largest compose file in bytes; the boot flow has the same limit (notes/guest-agent.md section 13). */
export const MAX_COMPOSE_BYTES = 50 * 1024 * 1024;

/**
 * Largest response of a guest agent in bytes. `Info` has the compose file as JSON text within JSON text, where a quote
 * or a backslash takes four bytes. The rest is for evidence and event logs. The three SDKs repeat this number.
 */
export const MAX_AGENT_RESPONSE_BYTES = 4 * MAX_COMPOSE_BYTES + 32 * 1024 * 1024;
