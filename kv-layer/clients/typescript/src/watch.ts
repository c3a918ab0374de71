import { setTimeout as sleep } from 'node:timers/promises';
import { type ClientReadableStream, status } from '@grpc/grpc-js';
import { WeirError, translated } from './error.js';
import * as pb from './generated/kv.js';
import type { Link } from './link.js';
import { type Change, row } from './rows.js';

/** So long a broker is waited for that has gone. */
const WAITED_MS = 60_000;
/** What a connection that breaks ends a call with. */
const BROKEN = [status.UNAVAILABLE, status.INTERNAL, status.CANCELLED];

/** Changes as they are written. It goes on where it was when its connection breaks, and ends with its loop, or by `close`. */
export class Watch<V> implements AsyncIterable<Change<V>> {
  private call?: ClientReadableStream<pb.Change>;
  private told?: AsyncIterator<pb.Change>;
  private isClosed = false;

  private constructor(
    private readonly link: Link,
    private request: pb.WatchRequest,
  ) {}

  /** One that has begun. */
  static async begin<V>(link: Link, request: pb.WatchRequest): Promise<Watch<V>> {
    const watch = new Watch<V>(link, request);
    await watch.receive();
    return watch;
  }

  async *[Symbol.asyncIterator](): AsyncGenerator<Change<V>> {
    try {
      for (let told = await this.next(); told; told = await this.next()) {
        const change = changeOf<V>(told);
        if (change) yield change;
      }
    } finally {
      this.close();
    }
  }

  /** Ends it. */
  close(): void {
    this.isClosed = true;
    this.call?.cancel();
  }

  /** The next message, unless it is closed. */
  private async next(): Promise<pb.Change | undefined> {
    let end: number | undefined;
    while (!this.isClosed) {
      try {
        return await this.receive();
      } catch (error) {
        end ??= performance.now() + WAITED_MS;
        const isBroken = error instanceof WeirError && BROKEN.includes(error.code);
        if (!isBroken || performance.now() > end) throw error;
      }
      await sleep(100);
    }
    return undefined;
  }

  private async receive(): Promise<pb.Change> {
    if (!this.told) {
      this.call = this.link.stub.watch(this.request, this.link.login);
      this.told = this.call[Symbol.asyncIterator]();
    }
    try {
      const { value, done } = await this.told.next();
      if (done) throw new WeirError(pb.Failure.create({ code: status.UNAVAILABLE, message: 'the watch has ended' }));
      this.request = { query: this.request.query, after: value.place };
      return value;
    } catch (error) {
      this.told = undefined;
      throw translated(error);
    }
  }
}

/** What a message tells, unless that is a place alone. */
function changeOf<V>({ kind, row: told, place }: pb.Change): Change<V> | undefined {
  if (kind === pb.Change_Kind.KIND_RESTART) return { kind: 'restart', place };
  if (!told) return undefined;
  if (kind === pb.Change_Kind.KIND_PUT) return { kind: 'put', row: row<V>(told), place };
  return { kind: kind === pb.Change_Kind.KIND_EXPIRE ? 'expire' : 'delete', row: row<undefined>(told), place };
}
