import type { LogIndex } from '../../ports/replicated-log.js';
import { type MemberId, memberId } from '../../raft/types.js';
import { BATCH } from './feed-codec.js';
import type { ProtobufReader, ProtobufWriter } from './protobuf.js';

/** What a member says about itself in every ping. */
export interface OwnState {
  readonly kept: LogIndex;
  readonly isFull: boolean;
  readonly isStalled: boolean;
  readonly note: string;
  /** Of a leader: the members that it hears. Empty for all others. */
  readonly hears: readonly MemberId[];
}

/** `enum Rest` of `member-feed.proto`. A peer whose state is `unknown` is never left without pings. */
export const REST = { unknown: 0, awake: 1, offered: 2 } as const;

export interface Ping extends OwnState {
  /** 0: the batch has no ping. */
  readonly id: number;
  readonly start: number;
  readonly rest: number;
}

export const isSameList = (a: readonly MemberId[], b: readonly MemberId[]): boolean =>
  a.length === b.length && a.every((id, at) => id === b[at]);

export const isSameState = (a: OwnState, b: OwnState): boolean =>
  a.kept === b.kept && a.isFull === b.isFull && a.isStalled === b.isStalled && a.note === b.note && isSameList(a.hears, b.hears);

export function writePing(writer: ProtobufWriter, { id, start, kept, isFull, isStalled, note, rest, hears }: Ping): void {
  writer.uint(BATCH.ping, id).uint(BATCH.start, start).uint(BATCH.kept, kept).bool(BATCH.full, isFull).text(BATCH.note, note);
  writer.uint(BATCH.rest, rest).bool(BATCH.stalled, isStalled);
  for (const member of hears) writer.text(BATCH.hears, member);
}

/** Collects the fields of a ping from a batch. Of several pings in one batch the last counts. */
export class PingReader implements Ping {
  id = 0;
  start = 0;
  kept = 0;
  isFull = false;
  isStalled = false;
  note = '';
  rest = 0;
  hears: MemberId[] = [];

  read(reader: ProtobufReader): void {
    if (reader.field === BATCH.ping) Object.assign(this, new PingReader(), { id: reader.uint() });
    else if (reader.field === BATCH.start) this.start = reader.uint();
    else if (reader.field === BATCH.kept) this.kept = reader.uint();
    else if (reader.field === BATCH.full) this.isFull = reader.bool();
    else if (reader.field === BATCH.stalled) this.isStalled = reader.bool();
    else if (reader.field === BATCH.note) this.note = reader.text();
    else if (reader.field === BATCH.rest) this.rest = reader.uint();
    else if (reader.field === BATCH.hears) this.hears.push(memberId(reader.text()));
  }
}
