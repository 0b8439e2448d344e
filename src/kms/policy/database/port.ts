/** Port: one session with PostgreSQL. Send it one statement at a time. */
export interface Connection {
  /** Tells two servers from one server under two names. */
  readonly serverStart: string;
  /** @throws StatementFailed; any other error leaves it unknown whether the statement has run */
  query(text: string, values: readonly unknown[], limitMs: number): Promise<QueryResult>;
  /** False once it has failed, has its greatest age, or its name has moved. */
  isUsable(): boolean;
  /** Never rejects. */
  close(): Promise<void>;
}

export interface QueryResult {
  readonly rows: readonly Readonly<Record<string, unknown>>[];
  /** The last warning that the server has sent with it. */
  readonly warning: string | undefined;
}

/** The server has refused a statement, or has ended the session. */
export class StatementFailed extends Error {
  /** The SQLSTATE. */
  readonly state: string;

  constructor(state: string, message: string) {
    super(message);
    this.state = state;
  }
}
