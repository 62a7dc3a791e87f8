import { Fault } from './fault.js';

/**
 * Every format of our own in which data outlives a daemon, with the newest version that this program reads. The two SQLite schemas have
 * their migrations instead. The manual's page "Stored formats" says where each version is recorded, and how to raise one.
 */
export const STORED_FORMATS = {
  'raft-identity': 1,
  'raft-segment': 3,
  'raft-snapshot': 1,
  'log-entry': 1,
  'etcd-log': 1,
  'etcd-settings': 1,
  'operation-history': 1,
  'usage-history': 1,
  'audit-journal': 1,
  'changed-blocks': 1,
  'member-files': 1,
  replica: 1,
  bucket: 1,
  backup: 1,
  'vm-state': 2,
  'container-state': 1,
} as const satisfies Readonly<Record<string, number>>;

export type StoredFormat = keyof typeof STORED_FORMATS;

/** The version of data that records none. */
export const FIRST_VERSION = 1;

/** The data is sound and must stay as it is. Code that repairs or discards damaged data must let this pass. */
export class NewerFormat extends Fault {
  constructor(format: StoredFormat, version: number, subject: string) {
    const known = `this release reads up to version ${STORED_FORMATS[format]}`;
    super('precondition', `${subject} has version ${version} of the format "${format}", and ${known}. Use the newer release that wrote it`);
  }
}

/**
 * Call it before the data is validated: a newer version may have any shape.
 * @param version As the data records it; undefined if it records none.
 * @param subject Begins the message, such as `Backup "1a2b3c4d"`.
 * @throws NewerFormat, or Fault `precondition` for a version that is not a positive integer
 */
export function requireFormat(format: StoredFormat, version: unknown, subject: string): void {
  if (version === undefined) return;
  if (typeof version !== 'number' || !Number.isInteger(version) || version < FIRST_VERSION)
    throw new Fault('precondition', `${subject} has an invalid version of the format "${format}"`);
  if (version > STORED_FORMATS[format]) throw new NewerFormat(format, version, subject);
}

/** Parses JSON that has its version in the field `format`. @throws SyntaxError, or as {@link requireFormat} */
export function parseVersioned(format: StoredFormat, json: string, subject: string): unknown {
  const value = JSON.parse(json) as { readonly format?: unknown } | null;
  requireFormat(format, value?.format, subject);
  return value;
}
