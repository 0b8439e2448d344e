// What the ways to the guest agent, a unix socket and a URL, have in common.

export interface AgentRequest {
  readonly path: string;
  readonly body: string;
  readonly timeoutMs: number;
  /** Without it, the request has a new connection to itself. */
  readonly mayReuse: boolean;
}

export interface Receiver {
  /** The next piece of the body. Joined bytes would put a key into the pool that all small Buffers share. */
  readonly onText: (text: string) => void;
  readonly onComplete: (status: number) => void;
  readonly onFailure: (cause: Error) => void;
}

/** Closes the connection unless the exchange is complete, so no later call can read a late answer. */
export type Abandon = () => void;
