/** Weir's tables, over gRPC. */

export { Client, type ClientOptions } from './client.js';
export { WeirError } from './error.js';
export type { Change, Key, Query, Row, Value, WriteOptions } from './rows.js';
export type { FindOptions, Table } from './table.js';
export type { Transaction } from './transaction.js';
export type { Watch } from './watch.js';
export { credentials, status } from '@grpc/grpc-js';
