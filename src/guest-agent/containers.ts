import type { Readable } from 'node:stream';

/** A container of this machine, as its engine lists it. */
export interface ContainerSummary {
  readonly id: string;
  /** With a leading slash. */
  readonly names: readonly string[];
  readonly image: string;
  readonly imageId: string;
  /** Unix seconds. */
  readonly created: number;
  /** One word, such as `running`. */
  readonly state: string;
  /** For people, such as `Up 2 hours`. */
  readonly status: string;
}

/** What a container wrote at one time. */
export interface LogPiece {
  /** `console` for a container with a terminal. */
  readonly channel: 'stdin' | 'stdout' | 'stderr' | 'console';
  readonly message: Uint8Array;
}

/** Turns one log into text. It may hold back the end of a piece until the next one. */
export interface LogRenderer {
  render(piece: LogPiece): string;
  /** The text that is still held back when the log ends. */
  flush(): string;
}

export interface LogQuery {
  /** Unix seconds; 0 for no bound. */
  readonly since: number;
  readonly until: number;
  /** Go on with what the container writes from now on. */
  readonly follow: boolean;
  readonly timestamps: boolean;
  /** Number of last lines, or `all`. */
  readonly tail: string;
}

/** Port: the container engine. Both reject with ServiceError NOT_READY when it does not answer. */
export interface Containers {
  /** Stopped ones too. */
  readonly list: () => Promise<readonly ContainerSummary[]>;
  /**
   * What a container has written, turned into text by `renderer`. The caller must read or destroy the stream.
   * null when there is no such container.
   * @throws ServiceError NOT_FOUND for a container whose log the engine does not keep
   * @param signal ends the request until the stream is there
   */
  readonly logs: (
    name: string,
    query: LogQuery,
    renderer: LogRenderer,
    signal: AbortSignal,
  ) => Promise<Readable | null>;
}
