import { randomBytes } from 'node:crypto';
import { z } from 'zod';
import { NewerFormat, parseVersioned } from '@incus/base/stored-formats.js';
import type { LogIndex, LogMemberId } from '../ports/replicated-log.js';
import { memberId } from '../raft/types.js';
import type { KeyRange, KeyValue } from './etcd-api.js';

/** The keys of one cluster. `DESIGN.md` says what each holds. */
export class Keys {
  readonly origin: string;
  readonly head: string;
  readonly members: string;
  readonly leader: string;
  readonly snapshot: string;
  readonly all: KeyRange;
  readonly blobs: Required<KeyRange>;
  readonly log: Required<KeyRange>;
  readonly state: Required<KeyRange>;
  /** The log and the state, without the blobs. */
  readonly watched: KeyRange;

  /** @param prefix Without a slash at its end. */
  constructor(private readonly prefix: string) {
    this.origin = `${prefix}/state/origin`;
    this.head = `${prefix}/state/head`;
    this.members = `${prefix}/state/members`;
    this.leader = `${prefix}/state/leader`;
    this.snapshot = `${prefix}/state/snapshot`;
    this.all = below(prefix);
    this.blobs = below(`${prefix}/blobs`);
    this.log = below(`${prefix}/log`);
    this.state = below(`${prefix}/state`);
    this.watched = { key: this.log.key, rangeEnd: this.state.rangeEnd };
  }

  presence(member: LogMemberId): string {
    return `${this.prefix}/state/presence/${member}`;
  }

  entry(name: string): string {
    return `${this.log.key}${name}`;
  }

  blob(name: string): KeyRange {
    return below(`${this.blobs.key}${name}`);
  }

  part(name: string, number: number): string {
    return `${this.blobs.key}${name}/${number}`;
  }
}

/** `0` is the character after `/`. */
const below = (directory: string): Required<KeyRange> => ({ key: `${directory}/`, rangeEnd: `${directory}0` });

export const randomName = (): string => randomBytes(12).toString('hex');

/** The name holds the command's length, so that a list of keys is enough to measure the log. */
export const entryName = (bytes: number): string => `${randomName()}-${bytes}`;

export interface Entry {
  readonly index: LogIndex;
  readonly name: string;
  readonly bytes: number;
  /** Shorter than `bytes` if the command is in the blob of the same name. */
  readonly value: Buffer;
}

/** What an entry counts for in limits: many small entries cost more than their bytes. */
export const weightOf = ({ bytes }: Entry): number => bytes + 1024;

const members = z.array(z.string().transform(memberId));
export const MembersSchema = z.object({ voters: members, learners: members });
export const PresenceSchema = z.object({ note: z.string().optional(), isFull: z.boolean(), isStalled: z.boolean().optional() });

/** Written when a member's database becomes the start of the log. `epoch` counts these events. */
export const OriginSchema = z.object({ format: z.number(), cluster: z.string(), id: z.string(), epoch: z.number(), index: z.number() });
export type Origin = z.infer<typeof OriginSchema>;

export const SnapshotSchema = z.object({
  /** 0: the state is empty, and there is no blob. */
  index: z.number(),
  /** Name of the entry at `index`; empty at the origin. */
  entry: z.string(),
  blob: z.string(),
  bytes: z.number(),
  /** Entries before this index may be deleted. */
  first: z.number(),
});
export type Snapshot = z.infer<typeof SnapshotSchema>;

/** The origin has the version of the whole log, and a session reads it first. @throws NewerFormat */
export function decoded<T>(schema: z.ZodType<T>, kv: KeyValue | undefined): T {
  try {
    return schema.parse(parseVersioned('etcd-log', kv?.value.toString() ?? '', 'The cluster log in etcd'));
  } catch (cause) {
    if (cause instanceof NewerFormat) throw cause;
    throw new Error(`a key of this cluster is ${kv === undefined ? 'missing' : `invalid: ${kv.key}`}`, { cause });
  }
}
