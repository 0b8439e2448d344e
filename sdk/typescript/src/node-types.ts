// The types of this package also compile without @types/node. These are then `any`.
/* oxlint-disable typescript/ban-ts-comment, typescript/consistent-type-imports */

/** @ts-ignore */
export type HttpsAgent = import('node:https').Agent;
/** @ts-ignore */
export type TlsConnectOptions = import('node:tls').ConnectionOptions;
/** @ts-ignore */
export type TlsServer = import('node:tls').Server;
/** @ts-ignore */
export type TlsSocket = import('node:tls').TLSSocket;
/** @ts-ignore */
export type TlsSecureContext = import('node:tls').SecureContext;
/** @ts-ignore */
export type Fetch = typeof globalThis.fetch;
