// The one table that holds every revision of a policy (spec/policy-revisions.md section 4).
import { z } from 'zod';
import { messageChain } from '../../../lib/errors/base.js';
import { CommandError } from '../../../lib/errors/command-error.js';
import { type Revision, revisionSchema } from '../revision.js';
import type { DatabaseAddress } from './database-url.js';
import { type Connection, type QueryResult, StatementFailed } from './port.js';

/** Milliseconds for a statement that reads one number, and for one that carries a whole policy. */
const LIMIT_MS = { look: 3_000, transfer: 30_000 };
const STATES = { noTable: '42P01', noRight: '42501' };
/** The states in which a statement ends when another editor was quicker, with a row or with the table itself. */
const OVERTAKEN: readonly string[] = ['23505', '40001', '42P07', '42723'];

/**
 * A unique parent makes the rows one line. The trigger sets the author and the time, so that an editor cannot choose
 * them. It also makes the commit wait for a synchronous standby, whatever the editor's own setting is.
 */
const CREATE = `
  CREATE TABLE public.dstack_policy (
    revision bigint PRIMARY KEY CHECK (revision BETWEEN 1 AND 4294967295),
    parent bigint NOT NULL UNIQUE CHECK (parent >= 0 AND parent < revision),
    given_up bigint NOT NULL CHECK (given_up >= 0 AND given_up < revision),
    hash text NOT NULL CHECK (hash ~ '^[0-9a-f]{64}$'),
    author text NOT NULL,
    created_at timestamptz NOT NULL,
    document text NOT NULL CHECK (octet_length(document) <= 16777216)
  );
  CREATE OR REPLACE FUNCTION public.dstack_policy_append() RETURNS trigger LANGUAGE plpgsql AS $$
  BEGIN
    IF TG_OP <> 'INSERT' THEN
      RAISE EXCEPTION 'dstack_policy takes only new revisions';
    END IF;
    IF pg_catalog.current_setting('synchronous_commit') <> 'remote_apply' THEN
      PERFORM pg_catalog.set_config('synchronous_commit', 'on', true);
    END IF;
    NEW.author := session_user;
    NEW.created_at := pg_catalog.clock_timestamp();
    RETURN NEW;
  END $$;
  CREATE TRIGGER append BEFORE INSERT ON public.dstack_policy
    FOR EACH ROW EXECUTE FUNCTION public.dstack_policy_append();
  CREATE TRIGGER append_only BEFORE UPDATE OR DELETE OR TRUNCATE ON public.dstack_policy
    FOR EACH STATEMENT EXECUTE FUNCTION public.dstack_policy_append()`;

/** After a restore, the same number can name another row. */
const ROW_ID = `concat_ws(' ', revision, xmin, created_at)`;
/** A balancer may have handed the session to another server. */
const NEWEST = 'FROM public.dstack_policy WHERE NOT pg_is_in_recovery() ORDER BY revision DESC LIMIT 1';
const ROW = `revision::float8 AS number, parent::float8, given_up::float8 AS "givesUp", hash, author, created_at AS time, document`;

const rowSchema = z.object({
  ...revisionSchema.shape,
  /** 0 for the first. */
  parent: z.int(),
  /** The lost revisions up to this number were given up by this one. */
  givesUp: z.int(),
  author: z.string(),
  time: z.date(),
  document: z.string(),
});
const newestSchema = z.object({
  ...rowSchema.shape,
  id: z.string(),
  givenUp: z.int(),
  hashes: z.record(z.string(), z.string()),
});

export type StoredRevision = z.infer<typeof rowSchema>;

export interface NewestRevision extends StoredRevision {
  /** Equal to `newestId` for as long as this is the newest. */
  readonly id: string;
  /** True if the table has that revision. */
  has(revision: Revision): boolean;
  /** The same, or if that revision was given up on purpose. */
  follows(revision: Revision): boolean;
}

export interface NewRevision extends Revision {
  readonly document: string;
  /** Revisions up to this number that the table lacks are given up. */
  readonly givenUp: number;
}

/** Every method throws CommandError. */
export class PolicyTable {
  readonly #connection: Connection;

  private constructor(connection: Connection) {
    this.#connection = connection;
  }

  static async open(address: DatabaseAddress): Promise<PolicyTable> {
    const { connectToPrimary } = await import('./connection.js');
    return new PolicyTable(await connectToPrimary(address));
  }

  static async openForEdit(address: DatabaseAddress, warn: (text: string) => void): Promise<PolicyTable> {
    const { connectToOnlyPrimary } = await import('./connection.js');
    return new PolicyTable(await connectToOnlyPrimary(address, warn));
  }

  get isUsable(): boolean {
    return this.#connection.isUsable();
  }

  close(): Promise<void> {
    return this.#connection.close();
  }

  /** null while there is no revision. */
  async newestId(): Promise<string | null> {
    const [row] = await this.#read(`SELECT ${ROW_ID} AS id ${NEWEST}`, [], LIMIT_MS.look);
    return row === undefined ? null : String(row['id']);
  }

  /** It is one statement, so that the policy and its history are of one moment. */
  async newest(): Promise<NewestRevision | null> {
    const history = `
      (SELECT max(given_up)::float8 FROM public.dstack_policy) AS "givenUp",
      (SELECT json_object_agg(revision, hash) FROM public.dstack_policy) AS hashes`;
    const [row] = await this.#read(`SELECT ${ROW}, ${ROW_ID} AS id, ${history} ${NEWEST}`, [], LIMIT_MS.transfer);
    if (row === undefined) return null;
    const { givenUp, hashes, ...newest } = parsed(newestSchema, row);
    const has = ({ number, hash }: Revision): boolean => hashes[number] === hash;
    return { ...newest, has, follows: (revision) => revision.number <= givenUp || has(revision) };
  }

  /** null if the table lacks it. */
  async at(number: number): Promise<StoredRevision | null> {
    const query = `SELECT ${ROW} FROM public.dstack_policy WHERE revision = $1`;
    const [row] = await this.#read(query, [number], LIMIT_MS.transfer);
    return row === undefined ? null : parsed(rowSchema, row);
  }

  /**
   * Compare and swap.
   * @param parent the revision that was edited; null for the first, which creates the table
   * @returns false, with nothing changed, unless `parent` is still the newest
   */
  async append(parent: Revision | null, { number, hash, givenUp, document }: NewRevision): Promise<boolean> {
    const insert = `
      INSERT INTO public.dstack_policy (revision, parent, given_up, hash, document)
      SELECT $1, $2, $3, $4, $5
      WHERE coalesce((SELECT revision || ':' || hash ${NEWEST}), '') = $6
      RETURNING revision`;
    const expected = parent === null ? '' : `${parent.number}:${parent.hash}`;
    const values = [number, parent?.number ?? 0, givenUp, hash, document, expected];
    let result: QueryResult;
    try {
      if (parent === null) await this.#create();
      result = await this.#connection.query(insert, values, LIMIT_MS.transfer);
    } catch (error) {
      if (error instanceof StatementFailed && OVERTAKEN.includes(error.state)) return false;
      if (parent === null && lacksRight(error))
        throw new CommandError(
          'REFUSED',
          `the first import creates the table, so log in as its owner: ${messageChain(error)}`,
        );
      throw lacksRight(error) ? failure(error) : unconfirmed(messageChain(error));
    }
    // A commit whose wait for the standby was cancelled succeeds with a warning.
    if (result.warning !== undefined) throw unconfirmed(result.warning);
    return result.rows.length === 1;
  }

  async #create(): Promise<void> {
    const exists = `SELECT 1 WHERE to_regclass('public.dstack_policy') IS NOT NULL`;
    const { rows } = await this.#connection.query(exists, [], LIMIT_MS.look);
    if (rows.length === 0) await this.#connection.query(CREATE, [], LIMIT_MS.transfer);
  }

  async #read(query: string, values: readonly unknown[], limitMs: number): Promise<QueryResult['rows']> {
    try {
      return (await this.#connection.query(query, values, limitMs)).rows;
    } catch (error) {
      if (error instanceof StatementFailed && error.state === STATES.noTable) return [];
      throw failure(error);
    }
  }
}

export const NO_POLICY_YET = 'the database has no policy: its owner must put one there with `dstack policy import`';

const lacksRight = (error: unknown): boolean => error instanceof StatementFailed && error.state === STATES.noRight;

function failure(error: unknown): CommandError {
  const code = lacksRight(error) ? 'REFUSED' : 'UNAVAILABLE';
  return new CommandError(code, `the policy database cannot be used: ${messageChain(error)}`);
}

function unconfirmed(cause: string): CommandError {
  return new CommandError(
    'UNAVAILABLE',
    `the policy database has not confirmed this edit, so it may or may not be stored: ${cause}. Repair the database, and look at \`dstack policy history\``,
  );
}

function parsed<T>(schema: z.ZodType<T>, row: unknown): T {
  const { data } = schema.safeParse(row);
  if (data === undefined) throw new CommandError('REFUSED', 'the table dstack_policy has a row that cannot be read');
  return data;
}
