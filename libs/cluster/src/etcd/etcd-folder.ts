import { X509Certificate } from 'node:crypto';
import { closeSync, constants, existsSync, fdatasyncSync, openSync, readFileSync, rmSync, writeFileSync, writeSync } from 'node:fs';
import { mkdir, utimes } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { z } from 'zod';
import { Fault, messageOf } from '@incus/base/fault.js';
import { NewerFormat, parseVersioned, STORED_FORMATS } from '@incus/base/stored-formats.js';
import type { LogCertificate, LogIndex } from '../ports/replicated-log.js';
import { decodeChecked, encodeChecked } from '../runtime/log/checked-json.js';
import { replaceFile, syncFolder } from '../runtime/log/files.js';
import type { RaftIdentity } from '../runtime/options.js';
import type { EtcdTls } from './etcd-api.js';

/** What a member needs to find the log of its cluster. Holds a private key. */
export interface EtcdAccess extends EtcdTls {
  readonly endpoints: readonly string[];
  /** Of this cluster alone, without a slash at its end. */
  readonly prefix: string;
  /** The operator said that nobody else needs etcd's history. */
  readonly compactsHistory: boolean;
}

/** The newest entry that this member has handed to its database. */
export interface Position {
  readonly origin: string;
  readonly epoch: number;
  readonly index: LogIndex;
  /** Empty at the origin. */
  readonly entry: string;
}

/**
 * Empty files that record a decision or an event.
 * - `seed`: this member's database becomes the start of the log, unless etcd provably has all of it.
 * - `adopt`: the log replaces this member's database, whatever it lacks.
 * - `diverged`: etcd was seen to lack changes of this member.
 * - `uploaded`: this member has begun to copy its database to etcd.
 * - `removed`: it is no member any more.
 */
export type Mark = 'seed' | 'adopt' | 'diverged' | 'uploaded' | 'removed';

export const ENDPOINT = /^https?:\/\/(?:\[[0-9a-fA-F:.]+\]|[A-Za-z0-9._-]+):\d{1,5}$/;

const SETTINGS = 'etcd.json';
const PEM_FILES = { ca: 'ca.crt', certificate: 'client.crt', key: 'client.key' } as const;
/** Overwritten in place, which needs no new block on a full disk. */
const POSITION_BYTES = 256;

const settingsSchema = () =>
  z.object({
    cluster: z.string(),
    member: z.string(),
    endpoints: z.array(z.string().regex(ENDPOINT, 'expected https://HOST:PORT')).min(1),
    prefix: z.string().min(1),
    compact_history: z.boolean(),
  });
type Settings = z.infer<ReturnType<typeof settingsSchema>>;

/** The files of a member whose log is in etcd. Operators may replace endpoints and certificates: each new connection reads them. */
export class EtcdFolder {
  private positionFile: number | undefined;
  /** Marks that the disk has refused. They still count in this process. */
  private readonly unsaved = new Set<Mark>();

  constructor(readonly path: string) {}

  /** The settings are written last: a directory without them counts as lost. */
  static async create(path: string, { cluster, self }: RaftIdentity, access: EtcdAccess): Promise<EtcdFolder> {
    await mkdir(path, { recursive: true, mode: 0o700 });
    for (const field of ['ca', 'certificate', 'key'] as const)
      if (access[field] !== '') await replaceFile(join(path, PEM_FILES[field]), access[field]);
    const { endpoints, prefix, compactsHistory } = access;
    const settings = { cluster, member: self, endpoints: [...endpoints], prefix, compact_history: compactsHistory } satisfies Settings;
    await replaceFile(join(path, SETTINGS), `${JSON.stringify({ format: STORED_FORMATS['etcd-settings'], ...settings }, undefined, 2)}\n`);
    await syncFolder(dirname(path));
    return new EtcdFolder(path);
  }

  get exists(): boolean {
    return existsSync(this.file(SETTINGS));
  }

  /** @throws Fault `precondition` if the settings are invalid, as does {@link access} */
  identity(): RaftIdentity {
    const { cluster, member } = this.settings();
    return { cluster, self: member };
  }

  access(): EtcdAccess {
    const { endpoints, prefix, compact_history: compactsHistory } = this.settings();
    const pem = (name: string): string => (existsSync(this.file(name)) ? readFileSync(this.file(name), 'utf8') : '');
    return { endpoints, prefix, compactsHistory, ca: pem(PEM_FILES.ca), certificate: pem(PEM_FILES.certificate), key: pem(PEM_FILES.key) };
  }

  /** The CA and the client certificate, as the next connection will read them. */
  certificates(): LogCertificate[] {
    return [PEM_FILES.ca, PEM_FILES.certificate]
      .filter((name) => existsSync(this.file(name)))
      .map((name) => ({ name: `etcd/${name}`, path: this.file(name), ...validityOf(this.file(name)) }));
  }

  has(mark: Mark): boolean {
    return this.unsaved.has(mark) || existsSync(this.file(mark));
  }

  set(mark: Mark): void {
    if (existsSync(this.file(mark))) return;
    this.unsaved.add(mark);
    writeFileSync(this.file(mark), '', { flush: true });
    this.unsaved.delete(mark);
  }

  clear(mark: Mark): void {
    this.unsaved.delete(mark);
    rmSync(this.file(mark), { force: true });
  }

  deletePosition(): void {
    this.close();
    rmSync(this.file('position'), { force: true });
  }

  /** Undefined if it is missing or torn: the database is then rebuilt from etcd. */
  readPosition(): Position | undefined {
    if (!existsSync(this.file('position'))) return undefined;
    return decodeChecked(Buffer.from(readFileSync(this.file('position'), 'utf8').replace(/ +$/, ''))) as Position | undefined;
  }

  /** Waits for a frozen file system without blocking this thread, as the writes of the position and the database would. */
  async untilWritable(): Promise<void> {
    const now = new Date();
    await utimes(this.path, now, now);
  }

  /** Not synced, like the database that it describes. */
  writePosition(position: Position): void {
    this.positionFile ??= openSync(this.file('position'), constants.O_WRONLY | constants.O_CREAT, 0o600);
    writeSync(this.positionFile, encodeChecked(position).padEnd(POSITION_BYTES), 0);
  }

  close(): void {
    const { positionFile } = this;
    if (positionFile === undefined) return;
    this.positionFile = undefined;
    try {
      fdatasyncSync(positionFile);
    } finally {
      closeSync(positionFile);
    }
  }

  file(name: string): string {
    return join(this.path, name);
  }

  private settings(): Settings {
    try {
      const json = readFileSync(this.file(SETTINGS), 'utf8');
      return settingsSchema().parse(parseVersioned('etcd-settings', json, `The file ${SETTINGS} of this member`));
    } catch (cause) {
      if (cause instanceof NewerFormat) throw cause;
      const why =
        cause instanceof z.ZodError
          ? cause.issues.map(({ path, message }) => `${path.join('.')}: ${message}`).join('; ')
          : messageOf(cause);
      throw new Fault('precondition', `The file ${SETTINGS} of this member is invalid: ${why}`, { path: this.path }, { cause });
    }
  }
}

/** Of the certificate in a file that expires first. */
function validityOf(path: string): Pick<LogCertificate, 'fromMs' | 'untilMs'> {
  const unreadable = { fromMs: 0, untilMs: 0 };
  try {
    const all = (readFileSync(path, 'utf8').match(/-----BEGIN CERTIFICATE-----[^-]+-----END CERTIFICATE-----/g) ?? [])
      .map((pem) => new X509Certificate(pem))
      .map(({ validFrom, validTo }) => ({ fromMs: Date.parse(validFrom), untilMs: Date.parse(validTo) }));
    return all.sort((a, b) => a.untilMs - b.untilMs)[0] ?? unreadable;
  } catch {
    return unreadable;
  }
}
