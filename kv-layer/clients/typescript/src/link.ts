/** The calls that tables and transactions share. */

import type { CallOptions, Metadata, ServiceError } from '@grpc/grpc-js';
import { translated } from './error.js';
import type * as pb from './generated/kv.js';
import * as rows from './rows.js';

/** The most rows of a request. */
const MOST_ROWS = 10_000;

type Done<R> = (error: ServiceError | null, reply: R) => void;

/** A broker, and how it is called. */
export class Link {
  constructor(
    readonly stub: pb.KvClient,
    readonly login: Metadata,
    private readonly timeoutMs: number,
  ) {}

  /** Makes a call that is no stream. */
  call<Q, R>(method: (request: Q, login: Metadata, options: CallOptions, done: Done<R>) => unknown, request: Q): Promise<R> {
    return new Promise((resolve, reject) => {
      const done: Done<R> = (error, reply) => (error ? reject(translated(error)) : resolve(reply));
      method.call(this.stub, request, this.login, { deadline: Date.now() + this.timeoutMs }, done);
    });
  }

  /** Asks until all keys are answered. */
  async get<V>(table: string, asked: readonly rows.Key[]): Promise<(rows.Row<V> | undefined)[]> {
    const found: (rows.Row<V> | undefined)[] = [];
    while (found.length < asked.length) {
      const keys = asked.slice(found.length, found.length + MOST_ROWS).map((key) => Buffer.from(key));
      const reply = await this.call<pb.GetRequest, pb.GetReply>(this.stub.get, { table, keys, written: false });
      found.push(...reply.rows.map((row) => (row.revision ? rows.row<V>(row) : undefined)));
    }
    return found;
  }

  /** The replies of a search, which ends when nobody takes them any more. */
  async *find(request: pb.FindRequest): AsyncGenerator<pb.FindReply> {
    const replies = this.stub.find(request, this.login);
    try {
      yield* replies;
    } catch (error) {
      throw translated(error);
    } finally {
      replies.cancel();
    }
  }
}
