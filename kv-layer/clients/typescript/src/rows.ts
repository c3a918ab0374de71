/** Rows, queries and writes, and their messages. */

import * as pb from './generated/kv.js';

export type Key = string | Uint8Array;
/** An object in a table of JSON, or a `Uint8Array` in a table of bytes. */
export type Value = object;

/** The latest record of a key. */
export interface Row<V> {
  key: Buffer;
  revision: string;
  value: V;
  expires?: Date;
}

/** What has become of a row, and the place where another watch goes on. After `restart` drop your copy: all rows follow. */
export type Change<V> = { place: string } & (
  | { kind: 'put'; row: Row<V> }
  | { kind: 'delete' | 'expire'; row: Row<undefined> }
  | { kind: 'restart'; row?: undefined }
);

/** Some rows: `{ where: 'city = $1', args: ['Oslo'] }`. */
export interface Query {
  where?: string;
  args?: readonly unknown[];
  prefix?: Key;
  /** Allows reading all rows of a large table. */
  scan?: boolean;
  /** Leaves out rows that cannot be decoded, instead of failing. A watch reports them as deleted. */
  skipInvalid?: boolean;
}

export interface WriteOptions {
  /** `'absent'`, `'present'` or a revision. */
  onlyIf?: string;
  /** The row ends after so many milliseconds. */
  ttlMs?: number;
}

export function query(table: string, { where, args = [], prefix = '', scan, skipInvalid }: Query): pb.Query {
  const texts = args.map((arg) => (typeof arg === 'bigint' ? arg.toString() : JSON.stringify(arg ?? null)));
  return pb.Query.create({ table, where, args: texts, prefix: Buffer.from(prefix), scan, skipInvalid });
}

export function row<V>({ key, revision, json, data, expiresMs }: pb.Row): Row<V> {
  const value = json === undefined ? data : JSON.parse(json);
  return { key, revision, value, ...(expiresMs ? { expires: new Date(Number(expiresMs)) } : {}) };
}

export function put(value: Value): Partial<pb.RowWrite> {
  return value instanceof Uint8Array ? { putData: Buffer.from(value) } : { putJson: JSON.stringify(value) };
}

/** Gives a change its row, its condition and its end. */
export function write(table: string, key: Key, change: Partial<pb.RowWrite>, options: WriteOptions = {}): pb.RowWrite {
  const { onlyIf, ttlMs } = options;
  const condition = onlyIf === 'absent' || onlyIf === 'present' ? { [onlyIf]: true } : { revision: onlyIf };
  const end = ttlMs === undefined ? {} : { ttlMs: BigInt(Math.ceil(ttlMs)) };
  return { table, key: Buffer.from(key), ...change, ...condition, ...end };
}
