import { setTimeout as sleep } from 'node:timers/promises';
import { type ChannelCredentials, Metadata, credentials, status } from '@grpc/grpc-js';
import { WeirError } from './error.js';
import { KvClient } from './generated/kv.js';
import { Link } from './link.js';
import type { Value } from './rows.js';
import { Table } from './table.js';
import { Transaction } from './transaction.js';

/** So long a transaction is tried again. */
const TRIED_MS = 10_000;
const CHANNEL = {
  'grpc.max_receive_message_length': 64 << 20,
  'grpc.initial_reconnect_backoff_ms': 100,
  'grpc.max_reconnect_backoff_ms': 2000,
  // A node that loses its power or its network closes nothing, and a stream would wait for it for ever.
  'grpc.keepalive_time_ms': 30_000,
  'grpc.keepalive_timeout_ms': 20_000,
};

export interface ClientOptions {
  /** `credentials.createSsl(…)`. */
  tls?: ChannelCredentials;
  user?: string;
  password?: string;
  /** In place of user and password. */
  token?: string;
  /** For each call that is no stream; 40 seconds. */
  timeoutMs?: number;
}

/** A broker, or any node of a cluster. */
export class Client {
  /** The generated client, for what has no method here. Give its calls `metadata`. */
  readonly stub: KvClient;
  readonly metadata = new Metadata();
  readonly #link: Link;

  constructor(address: string, { tls, user, password = '', token, timeoutMs = 40_000 }: ClientOptions = {}) {
    const login = token ? `Bearer ${token}` : user && `Basic ${Buffer.from(`${user}:${password}`).toString('base64')}`;
    if (login) this.metadata.set('authorization', login);
    this.stub = new KvClient(address, tls ?? credentials.createInsecure(), CHANNEL);
    this.#link = new Link(this.stub, this.metadata, timeoutMs);
  }

  /** A table, which its first write makes. `V` is what its values are taken for; that is not checked. */
  table<V extends Value = Record<string, unknown>>(name: string): Table<V> {
    return new Table(this.#link, name);
  }

  /** Writes all that `work` writes or nothing. It runs again if what it has read has changed, so it must do nothing else. */
  async transaction<T>(work: (transaction: Transaction) => T | Promise<T>): Promise<T> {
    const end = performance.now() + TRIED_MS;
    for (let pause = 2; ; pause = Math.min(2 * pause, 200)) {
      const transaction = new Transaction(this.#link);
      const result = await work(transaction);
      try {
        await transaction.commit();
        return result;
      } catch (error) {
        if (!(error instanceof WeirError) || error.code !== status.ABORTED || performance.now() > end) throw error;
      }
      await sleep(Math.random() * pause);
    }
  }

  /** Makes no more calls. Close its watches, too. */
  close(): void {
    this.stub.close();
  }
}
