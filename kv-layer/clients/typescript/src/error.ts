import type { ServiceError, status } from '@grpc/grpc-js';
import { Failure } from './generated/kv.js';

/** Something was not done. After UNAVAILABLE and DEADLINE_EXCEEDED a write may have been: look before you repeat it. */
export class WeirError extends Error {
  override readonly name = 'WeirError';
  readonly code: status;
  /** One word, such as `conflict`; empty where the broker has not answered. */
  readonly reason: string;
  /** The row that it is about. */
  readonly key: string;
  /** Of a conflict: the row's revision now. */
  readonly current: string;
  /** The unique index in which another row has the same. */
  readonly index: string;

  constructor(failure: Failure, options?: ErrorOptions) {
    super(failure.message, options);
    this.code = failure.code;
    this.reason = failure.reason;
    this.key = failure.key;
    this.current = failure.current;
    this.index = failure.index;
  }
}

/** An error of gRPC as a `WeirError`; any other as it is. */
export function translated(cause: unknown): unknown {
  if (!isOfGrpc(cause)) return cause;
  const [told] = cause.metadata.get('weir-failure-bin');
  const failure = told instanceof Uint8Array ? Failure.decode(told) : Failure.create();
  return new WeirError({ ...failure, code: cause.code, message: cause.details }, { cause });
}

function isOfGrpc(error: unknown): error is ServiceError {
  return error instanceof Error && 'metadata' in error && 'details' in error;
}
