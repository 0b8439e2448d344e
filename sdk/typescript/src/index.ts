export { DstackClient, DstackClient as DstackClientV0 } from './dstack-client.js';
export { DstackClientV1 } from './dstack-client-v1.js';
export { DerivedKey, DerivedKeyV1, TlsKey, Token } from './keys.js';
export { DstackError } from './dstack-error.js';
export type { ClientOptions } from './agent-connection.js';
export type { Challenge } from './challenge.js';
export type { EventLogEntry } from './event-log.js';
export type * from './messages.js';
export type * from './messages-v1.js';
