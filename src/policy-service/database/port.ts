/**
 * Port: one session with PostgreSQL. Send it one transaction at a time. A transaction is a text of statements, in which a
 * name without a schema is always PostgreSQL's own. Its result is that of its last statement.
 */
export interface Connection {
  /** Tells two servers from one server under two names. */
  readonly serverStart: string;
  /** @throws StatementFailed, or the error of the connection */
  query(text: string, limitMs: number): Promise<QueryResult>;
  /**
   * For a transaction that writes. The limit also ends the wait of its commit.
   * @throws StatementFailed; any other error leaves it unknown whether the transaction has been committed
   */
  change(text: string, limitMs: number): Promise<QueryResult>;
  /** False once it has failed, or its name has moved to another server. */
  isUsable(): boolean;
  /** True once it should be replaced, since a new connection may lead to a new primary. */
  isOld(): boolean;
  /** True if a CA that could vouch for its server has since been taken out of sslrootcert. It reads that file. */
  hasLostTrust(): boolean;
  /** Never rejects. */
  close(): Promise<void>;
}

export interface QueryResult {
  readonly rows: readonly Readonly<Record<string, unknown>>[];
  /** The last warning that the server has sent with it. */
  readonly warning: string | undefined;
}

/** The states that a server sends only after a rollback. Others can also come from a pooler, or from a server that dies in a commit. */
const ROLLED_BACK = /^(0A|22|23|25006|2B|3F|40001|40P01|42|53200|53400|54|55|57014|P0)/;

/** The server has refused a statement, or has ended the session. */
export class StatementFailed extends Error {
  /** The SQLSTATE. */
  readonly state: string;

  constructor(state: string, message: string) {
    super(message);
    this.state = state;
  }

  get isRolledBack(): boolean {
    return ROLLED_BACK.test(this.state);
  }
}
