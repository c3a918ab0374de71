import * as pb from './generated/kv.js';
import type { Link } from './link.js';
import * as rows from './rows.js';
import type { Key, Query, Row, Value, WriteOptions } from './rows.js';
import type { FindOptions } from './table.js';

/** Notes what is read, and keeps what is written until the end: reads do not see it, and a row is written once. */
export class Transaction {
  private request = pb.CommitRequest.create();

  constructor(private readonly link: Link) {}

  /** A row, which has to be the same at the end. */
  async get<V = Record<string, unknown>>(table: string, key: Key): Promise<Row<V> | undefined> {
    const [row] = await this.link.get<V>(table, [key]);
    this.request.reads.push({ table, key: Buffer.from(key), revision: row?.revision ?? '' });
    return row;
  }

  /** Rows, which it has to find at the end, too, and no others. */
  async find<V = Record<string, unknown>>(
    table: string,
    query: Query = {},
    { order, limit = 0 }: Pick<FindOptions, 'order' | 'limit'> = {},
  ): Promise<Row<V>[]> {
    const request = pb.FindRequest.create({ query: rows.query(table, query), order, limit: BigInt(limit), forCommit: true });
    const found: Row<V>[] = [];
    for await (const reply of this.link.find(request)) {
      found.push(...reply.rows.map(rows.row<V>));
      if (reply.search.length > 0) this.request.searches.push(reply.search);
    }
    return found;
  }

  /** Writes a row. */
  put(table: string, key: Key, value: Value, { ttlMs }: Pick<WriteOptions, 'ttlMs'> = {}): void {
    this.request.writes.push(rows.write(table, key, rows.put(value), { ttlMs }));
  }

  /** Changes some fields of a row. */
  merge(table: string, key: Key, fields: object): void {
    this.request.writes.push(rows.write(table, key, { mergeJson: JSON.stringify(fields) }));
  }

  /** Adds to a counter. */
  add(table: string, key: Key, by: number | bigint = 1): void {
    this.request.writes.push(rows.write(table, key, { add: BigInt(by) }));
  }

  /** Deletes a row. */
  delete(table: string, key: Key): void {
    this.request.writes.push(rows.write(table, key, { delete: true }));
  }

  /** Ends it; `Client.transaction` does that. */
  async commit(): Promise<void> {
    const { request } = this;
    this.request = pb.CommitRequest.create();
    if (request.reads.length + request.searches.length + request.writes.length === 0) return;
    await this.link.call<pb.CommitRequest, pb.CommitReply>(this.link.stub.commit, request);
  }
}
