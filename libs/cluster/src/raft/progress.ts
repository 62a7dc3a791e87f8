import type { LogIndex, LogPosition } from './types.js';

/**
 * How far the leader is with one other member.
 *
 * - `probe`: it is not known where the logs agree; one message at a time.
 * - `replicate`: appends follow each other without waiting, up to a number of bytes.
 * - `snapshot`: what it needs is compacted; chunks go one at a time.
 */
export class Progress {
  mode: 'probe' | 'replicate' | 'snapshot' = 'probe';
  /** It has the leader's log up to here, on disk. */
  match: LogIndex = 0;
  /** Of the next entry to send. */
  next: LogIndex;
  /** Highest commit index it was told. */
  toldCommit: LogIndex = 0;
  /** Heard of since the last check of the quorum. */
  active: boolean;
  /** Heartbeats answered since it last acknowledged something; the end of a pipeline may be lost without anybody rejecting. */
  beatsWithoutNews = 0;
  /** Newest round of confirmation it answered. */
  round = 0;
  /** A probe is on its way; the next one waits for an answer or a heartbeat's. */
  paused = false;
  /** Entries are being read from disk for it. */
  fetching = false;
  transfer: SnapshotTransfer | undefined;
  /** It was added with an empty log and has not come to the end of ours yet. */
  isNew = false;
  private inflight: { readonly last: LogIndex; readonly bytes: number }[] = [];
  private inflightBytes = 0;
  /** Where the latest probe ends. */
  private probed: LogIndex | undefined;

  constructor(next: LogIndex, active: boolean) {
    this.next = next;
    this.active = active;
  }

  /** @param bytesMax An empty pipeline takes any message, however large. */
  mayReceive(bytesMax: number): boolean {
    if (this.fetching) return false;
    if (this.mode === 'replicate') return this.inflightBytes < bytesMax;
    return this.mode === 'probe' && !this.paused;
  }

  sent(last: LogIndex, bytes: number): void {
    if (this.mode === 'probe') {
      this.paused = true;
      this.probed = last;
      return;
    }
    this.next = last + 1;
    this.inflight.push({ last, bytes });
    this.inflightBytes += bytes;
  }

  /** True if the acknowledgement says something new. */
  accepted(match: LogIndex): boolean {
    const isNew = match > this.match;
    if (isNew) this.beatsWithoutNews = 0;
    this.match = Math.max(this.match, match);
    this.next = Math.max(this.next, this.match + 1);
    while ((this.inflight[0]?.last ?? Number.POSITIVE_INFINITY) <= match) this.inflightBytes -= this.inflight.shift()?.bytes ?? 0;
    // Late answers must not open and close the pipeline in turn: each opening sends all of it, which leads to more late answers.
    if (this.mode === 'probe' && (isNew || match === this.probed)) {
      this.become('replicate');
      return true;
    }
    return isNew;
  }

  /** False if the rejection is of a message that does not matter any more. */
  rejected(rejected: LogIndex, agreesUpTo: LogIndex): boolean {
    if (this.mode === 'snapshot' || rejected <= this.match) return false;
    if (this.mode === 'probe' && this.next - 1 !== rejected) return false;
    // A pipeline starts over where it is known to agree; a probe goes back as far as the hint says.
    this.next = this.mode === 'replicate' ? this.match + 1 : Math.max(Math.min(rejected, agreesUpTo + 1), this.match + 1);
    this.become('probe');
    return true;
  }

  /** @param mode `replicate` starts at the match; `probe` at `next`, which the caller may have moved. */
  become(mode: 'probe' | 'replicate'): void {
    this.mode = mode;
    this.next = mode === 'replicate' ? this.match + 1 : this.next;
    this.inflight = [];
    this.inflightBytes = 0;
    this.paused = false;
    this.probed = undefined;
    this.transfer = undefined;
  }

  becomeSnapshot(): void {
    this.become('probe');
    this.mode = 'snapshot';
    this.transfer = { snapshot: undefined, offset: 0, waiting: 'nothing', since: 0 };
  }
}

export interface SnapshotTransfer {
  /** Undefined until the first part of it was read. */
  snapshot: LogPosition | undefined;
  /** Next byte to send. */
  offset: number;
  waiting: 'nothing' | 'disk' | 'member';
  /** Heartbeats since the last step forward; a lost part is sent again after a few. */
  since: number;
}
