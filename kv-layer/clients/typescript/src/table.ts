import { WeirError } from './error.js';
import * as pb from './generated/kv.js';
import type { Link } from './link.js';
import * as rows from './rows.js';
import type { Key, Query, Row, Value, WriteOptions } from './rows.js';
import { Watch } from './watch.js';

export interface FindOptions {
  /** Such as `age desc,name`; else that of the keys. */
  order?: string;
  /** So many rows at most; 0 is no limit. */
  limit?: number;
  /** Values have these fields alone, such as `city,address.zip`. */
  select?: string;
  /** Rows come as they lie, which is faster for many. */
  anyOrder?: boolean;
}

/** The rows of one table. */
export class Table<V extends Value> {
  constructor(
    private readonly link: Link,
    readonly name: string,
  ) {}

  /** Makes the table if there is none, and adds indexes such as `city+age` and `email:unique`. Gives all that it has. */
  async define(options: { indexes?: string[]; values?: 'json' | 'bytes'; keys?: string } = {}): Promise<string[]> {
    const request = pb.DefineRequest.create({ ...options, table: this.name });
    return (await this.link.call<pb.DefineRequest, pb.DefineReply>(this.link.stub.define, request)).indexes;
  }

  /** A row, if there is one. */
  async get(key: Key): Promise<Row<V> | undefined> {
    return (await this.getMany([key]))[0];
  }

  /** The row of each key. */
  getMany(keys: readonly Key[]): Promise<(Row<V> | undefined)[]> {
    return this.link.get(this.name, keys);
  }

  /** Rows as they come. */
  async *find(query: Query = {}, { limit = 0, ...options }: FindOptions = {}): AsyncGenerator<Row<V>> {
    const request = pb.FindRequest.create({ ...options, query: rows.query(this.name, query), limit: BigInt(limit) });
    for await (const reply of this.link.find(request)) yield* reply.rows.map(rows.row<V>);
  }

  /** How many rows it finds. */
  async count(query: Query = {}): Promise<number> {
    const reply = await this.link.call<pb.Query, pb.CountReply>(this.link.stub.count, rows.query(this.name, query));
    return Number(reply.count);
  }

  /** Changes from now on, or `after` a place. With `current` the rows that there are come first. */
  watch(query: Query = {}, { current, after }: { current?: boolean; after?: string } = {}): Promise<Watch<V>> {
    return Watch.begin(this.link, { query: rows.query(this.name, query), ...(after === undefined ? { current } : { after }) });
  }

  /** Writes a row, and gives its revision. */
  async put(key: Key, value: V, options?: WriteOptions): Promise<string> {
    return (await this.one(key, rows.put(value), options)).revision;
  }

  /** Writes up to 10,000 rows in one trip, each for itself. Gives the revision of each, or why it was not written. */
  async putMany(many: Iterable<readonly [Key, V]>, options?: WriteOptions): Promise<(string | WeirError)[]> {
    const results = await this.write(Array.from(many, ([key, value]) => rows.write(this.name, key, rows.put(value), options)));
    return results.map(({ revision, failure }) => (failure ? new WeirError(failure) : revision));
  }

  /** Changes some fields of a row; `null` removes one. */
  async merge(key: Key, fields: object, options?: WriteOptions): Promise<string> {
    return (await this.one(key, { mergeJson: JSON.stringify(fields) }, options)).revision;
  }

  /** Adds to a counter in a table of bytes, and gives what it is now. */
  async add(key: Key, by: number | bigint = 1, options?: WriteOptions): Promise<bigint> {
    return (await this.one(key, { add: BigInt(by) }, options)).number;
  }

  /** Gives a row another end, or none. */
  async touch(key: Key, options?: WriteOptions): Promise<string> {
    return (await this.one(key, { touch: true }, options)).revision;
  }

  /** Says whether there was a row. */
  async delete(key: Key, options?: Pick<WriteOptions, 'onlyIf'>): Promise<boolean> {
    return (await this.one(key, { delete: true }, options)).revision !== '';
  }

  private async one(key: Key, change: Partial<pb.RowWrite>, options?: WriteOptions): Promise<pb.Written> {
    const [result] = await this.write([rows.write(this.name, key, change, options)]);
    if (result.failure) throw new WeirError(result.failure);
    return result;
  }

  private async write(writes: pb.RowWrite[]): Promise<pb.Written[]> {
    return (await this.link.call<pb.WriteRequest, pb.WriteReply>(this.link.stub.write, { table: this.name, writes })).results;
  }
}
