import type { FaultKind } from '@incus/base/fault.js';
import type { Document, Readers } from './readers.js';

/** One at a time; the answer follows. */
export interface Request {
  readonly reader: keyof Readers;
  readonly document: Document;
}

export type Answer =
  | { readonly value: unknown }
  /** Without a kind: a mistake of ours. */
  | { readonly problem: string; readonly kind: FaultKind | undefined };
