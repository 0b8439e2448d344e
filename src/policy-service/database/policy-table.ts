// The one table that holds every revision of a policy (spec/policy-revisions.md section 4).
import { z } from 'zod';
import { messageChain } from '../../lib/errors/base.ts';
import { CommandError } from '../../lib/errors/command-error.ts';
import { MAX_REVISION, type Revision, revisionSchema } from '../../kms/authorization/revision.ts';
import type { DatabaseAddress } from './database-url.ts';
import { type Connection, type QueryResult, StatementFailed } from './port.ts';
import {
  assertReadable,
  assertWritable,
  factsSchema,
  FOREIGN_CODE,
  foreignCodeSchema,
  hasUnexpectedOwner,
  INSPECTION,
  OPEN_TABLE_WARNING,
  openSchemaWarning,
  STRANGE_OWNER,
  strangersTable,
  type TableFacts,
} from './table-check.ts';
import { CREATE } from './table-definition.ts';

/** Milliseconds for a statement that reads one number, and for one that carries a whole policy. */
const LIMIT_MS = { look: 3_000, transfer: 30_000 };
/** One page of the history has at most this many rows, and ends with the row that reaches this size. */
const PAGE = { rows: 500, bytes: 4 * 1024 * 1024 };
const STATES = { noTable: '42P01', noRight: '42501', divisionByZero: '22012', badCharacter: '22P05' };
/** The states in which a statement ends when another editor was quicker, with a row or with the table itself. */
const OVERTAKEN: readonly string[] = ['23505', '40001', '42P07', '42723'];

/** After a restore, the same number can name another row. Settings choose the text of a time or a float, so neither is selected. */
const ROW_ID = `concat_ws(' ', revision, xmin, extract(epoch FROM created_at))`;
/** ONLY leaves out the rows of a table that inherits from ours. */
const NEWEST = 'FROM ONLY public.dstack_policy ORDER BY revision DESC LIMIT 1';
const ROW = `revision AS number, parent, given_up AS "givesUp", hash, author, document,
  floor(extract(epoch FROM created_at) * 1000)::bigint AS time`;

/** The table that was accepted last, through any connection. */
const accepted = new WeakMap<DatabaseAddress, TableFacts>();

const bigint = z.string().transform(Number).pipe(z.int());
const rowSchema = z.object({
  ...revisionSchema.shape,
  number: bigint.pipe(revisionSchema.shape.number),
  /** 0 for the first. */
  parent: bigint,
  /** The lost revisions up to this number were given up by this one. */
  givesUp: bigint,
  author: z.string(),
  time: bigint.transform((ms) => new Date(ms)).pipe(z.date()),
  document: z.string(),
});
const newestSchema = z.object({
  ...rowSchema.shape,
  id: z.string(),
  givenUp: bigint,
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
  readonly #address: DatabaseAddress;
  readonly #warn: (text: string) => void;
  /** null until the table has been found and checked. */
  #facts: TableFacts | null = null;

  private constructor(connection: Connection, address: DatabaseAddress, warn: (text: string) => void) {
    this.#connection = connection;
    this.#address = address;
    this.#warn = warn;
  }

  static async open(address: DatabaseAddress, warn: (text: string) => void): Promise<PolicyTable> {
    const { connectToPrimary } = await import('./connection.ts');
    return new PolicyTable(await connectToPrimary(address), address, warn);
  }

  static async openForEdit(address: DatabaseAddress, warn: (text: string) => void): Promise<PolicyTable> {
    const { connectToOnlyPrimary } = await import('./connection.ts');
    return new PolicyTable(await connectToOnlyPrimary(address, warn), address, warn);
  }

  get isUsable(): boolean {
    return this.#connection.isUsable();
  }

  get isOld(): boolean {
    return this.#connection.isOld();
  }

  hasLostTrust(): boolean {
    return this.#connection.hasLostTrust();
  }

  close(): Promise<void> {
    return this.#connection.close();
  }

  /** null while there is no revision. */
  async newestId(): Promise<string | null> {
    const [row] = await this.#read(`SELECT ${ROW_ID} AS id ${NEWEST}`, LIMIT_MS.look);
    return row === undefined ? null : String(row['id']);
  }

  /** It is one statement, so that the policy and its history are of one moment. */
  async newest(): Promise<NewestRevision | null> {
    const history = `
      (SELECT max(given_up) FROM ONLY public.dstack_policy) AS "givenUp",
      (SELECT json_object_agg(revision, hash) FROM ONLY public.dstack_policy) AS hashes`;
    const [row] = await this.#read(`SELECT ${ROW}, ${ROW_ID} AS id, ${history} ${NEWEST}`, LIMIT_MS.transfer);
    if (row === undefined) return null;
    const { givenUp, hashes, ...newest } = parsed(newestSchema, row);
    const has = ({ number, hash }: Revision): boolean => hashes[number] === hash;
    return { ...newest, has, follows: (revision) => revision.number <= givenUp || has(revision) };
  }

  /** null if the table lacks it. */
  async at(number: number): Promise<StoredRevision | null> {
    const query = `SELECT ${ROW} FROM ONLY public.dstack_policy WHERE revision = ${sqlNumber(number)}`;
    const [row] = await this.#read(query, LIMIT_MS.transfer);
    return row === undefined ? null : parsed(rowSchema, row);
  }

  /** Every revision, the newest first. It reads them in pages, since a round trip for each would take minutes. */
  async *history(): AsyncIterable<StoredRevision> {
    for (let below = MAX_REVISION + 1; ;) {
      const page = `
        SELECT *, sum(octet_length(document)) OVER (ORDER BY revision DESC) - octet_length(document) AS bytes_before
        FROM ONLY public.dstack_policy WHERE revision < ${sqlNumber(below)} ORDER BY revision DESC LIMIT ${PAGE.rows}`;
      const query = `SELECT ${ROW} FROM (${page}) AS page WHERE bytes_before < ${PAGE.bytes} ORDER BY revision DESC`;
      const rows = (await this.#read(query, LIMIT_MS.transfer)).map((row) => parsed(rowSchema, row));
      yield* rows;
      const oldest = rows.at(-1);
      if (oldest === undefined) return;
      below = oldest.number;
    }
  }

  /**
   * Compare and swap.
   * @param parent the revision that was edited; null for the first, which creates the table
   * @returns false, with nothing changed, unless `parent` is still the newest
   */
  async append(parent: Revision | null, { number, hash, givenUp, document }: NewRevision): Promise<boolean> {
    if (parent === null && !(await this.#create())) return false;
    const facts = this.#facts ?? (await this.#inspect());
    if (facts === null) return false;
    const foreignCode = await this.#askCatalogs(FOREIGN_CODE);
    if (foreignCode === null)
      this.#warn('this login may not read the catalogs, so the code of dstack_policy was not checked');
    assertWritable(facts, foreignCodeSchema.parse(foreignCode ?? []), parent === null, this.#warn);
    // An editor may have the right to insert only the other columns.
    const [stampColumns, stamp] = facts.skipsTriggers
      ? [', author, created_at', ', session_user, clock_timestamp()']
      : ['', ''];
    const insert = `
      INSERT INTO public.dstack_policy (revision, parent, given_up, hash, document${stampColumns})
      SELECT ${[number, parent?.number ?? 0, givenUp].map(sqlNumber).join()}, ${sqlText(hash)}, ${sqlText(document)}${stamp}
      WHERE coalesce((SELECT revision || ':' || hash ${NEWEST}), '') = ${sqlText(parent === null ? '' : `${parent.number}:${parent.hash}`)}
      RETURNING revision`;
    let result: QueryResult;
    try {
      result = await this.#connection.change(this.#guard(facts) + insert, LIMIT_MS.transfer);
    } catch (error) {
      if (isOvertaken(error) || hasTripped(error)) return false;
      throw error instanceof StatementFailed && error.isRolledBack
        ? notStored(error)
        : unconfirmed(messageChain(error));
    }
    // A commit whose wait for the standby was cancelled succeeds with a warning.
    if (result.warning !== undefined) throw unconfirmed(result.warning);
    return result.rows.length === 1;
  }

  /** @returns false if somebody else was quicker */
  async #create(): Promise<boolean> {
    if ((await this.#inspect()) !== null) return true;
    try {
      await this.#connection.change(CREATE, LIMIT_MS.transfer);
      return true;
    } catch (error) {
      if (isOvertaken(error)) return false;
      if (stateOf(error) !== STATES.noRight) throw notStored(error);
      throw new CommandError(
        'REFUSED',
        `the first import creates the table, so log in as its owner: ${messageChain(error)}`,
      );
    }
  }

  /** No rows while there is no table. */
  async #read(query: string, limitMs: number, isRepeated = false): Promise<QueryResult['rows']> {
    const facts = this.#facts?.hasRowSecurity === false ? this.#facts : await this.#inspect();
    if (facts === null) return [];
    try {
      return (await this.#connection.query(this.#guard(facts) + query, limitMs)).rows;
    } catch (error) {
      if (!hasTripped(error)) throw failure(error);
      if (isRepeated) throw failure(new Error('the session has become read-only, or leads to a standby'));
      this.#facts = null;
      return this.#read(query, limitMs, true);
    }
  }

  async #inspect(): Promise<TableFacts | null> {
    this.#facts = null;
    const { rows } = await this.#connection.query(INSPECTION, LIMIT_MS.look).catch((error: unknown) => {
      throw failure(error);
    });
    if (rows.length === 0) return null;
    const facts = factsSchema.parse(rows[0]);
    assertReadable(facts);
    if (
      hasUnexpectedOwner(facts, accepted.get(this.#address)) &&
      (await this.#askCatalogs(STRANGE_OWNER))?.length !== 0
    )
      throw strangersTable(facts);
    accepted.set(this.#address, facts);
    if (facts.isSchemaOpen) this.#warn(openSchemaWarning(facts));
    if (facts.isOpenToEdits) this.#warn(OPEN_TABLE_WARNING);
    return (this.#facts = facts);
  }

  /** null if an administrator has closed one of them to this login. */
  async #askCatalogs(query: string): Promise<QueryResult['rows'] | null> {
    try {
      return (await this.#connection.query(query, LIMIT_MS.look)).rows;
    } catch (error) {
      if (stateOf(error) === STATES.noRight) return null;
      throw failure(error);
    }
  }

  /**
   * A statement that fails unless the name still means the table that was checked, and the server is still the primary. A pooler
   * may have handed the session to another one. A condition in the query itself would be too late, since planning runs a view's code.
   */
  #guard({ oid, hasRowSecurity }: TableFacts): string {
    const isWritable = this.#address.mustBeWritable ? `AND current_setting('transaction_read_only') = 'off'` : '';
    return `SELECT 1 / ('public.dstack_policy'::regclass = '${oid}'::regclass AND NOT pg_is_in_recovery() ${isWritable}
      AND row_security_active('${oid}'::oid) = ${hasRowSecurity})::int;`;
  }
}

const sqlNumber = (value: number): string => String(BigInt(value));
/** Base64 has no character that could end a literal, under any setting. */
const sqlText = (value: string): string =>
  `convert_from(decode('${Buffer.from(value).toString('base64')}', 'base64'), 'UTF8')`;

export const NO_POLICY_YET = 'the database has no policy: its owner must put one there with `dstack policy import`';

const stateOf = (error: unknown): string => (error instanceof StatementFailed ? error.state : '');
const isOvertaken = (error: unknown): boolean => OVERTAKEN.includes(stateOf(error));
/** True for the failures of the guard. */
const hasTripped = (error: unknown): boolean => [STATES.divisionByZero, STATES.noTable].includes(stateOf(error));

function failure(error: unknown): CommandError {
  const code = stateOf(error) === STATES.noRight ? 'REFUSED' : 'UNAVAILABLE';
  return new CommandError(code, `the policy database cannot be used: ${messageChain(error)}`);
}

function notStored(error: unknown): CommandError {
  const code = [STATES.noRight, STATES.badCharacter].includes(stateOf(error)) ? 'REFUSED' : 'UNAVAILABLE';
  return new CommandError(
    code,
    `the policy database did not take this edit, so nothing was stored: ${messageChain(error)}`,
  );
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
