import type { Store } from '@incus/db/store/store.js';
import { lanes } from '@incus/drivers/host/lanes/lanes.js';
import { clock } from '../clock.js';
import { type MemberPhase, noteOf, type StalledDisk } from './presence.js';
import { everyRound } from './rounds.js';
import { missesIn } from './cut-links.js';

/** The note travels in every ping. */
const DISKS_MAX = 32;
const MISSES_MAX = 32;
const ROUND_MS = 500;
/** No lane reports that a stalled share was unmounted. */
const RECHECK_MS = 5_000;

/** Announces this member's phase, its stalled disks and the members that it misses, whenever they change. */
export class OwnPresence {
  private phase: MemberPhase = 'starting';
  private note = '';
  private unwatch: (() => void) | undefined;
  private endRounds: (() => void) | undefined;
  private timer: NodeJS.Timeout | undefined;

  constructor(private readonly store: Pick<Store, 'announce' | 'log'>) {}

  start(): void {
    this.unwatch = lanes.watch(() => this.announce());
    this.endRounds = everyRound(this.store, ROUND_MS, () => this.announce());
  }

  stop(): void {
    this.unwatch?.();
    this.endRounds?.();
    clearTimeout(this.timer);
  }

  announce(phase = this.phase): void {
    this.phase = phase;
    const stalled = stalledDisks();
    const misses = missesIn(this.store.log.status());
    const note = noteOf(phase, stalled, phase === 'serving' && misses.length <= MISSES_MAX ? misses : undefined);
    if (note !== this.note) this.store.announce(note);
    this.note = note;
    clearTimeout(this.timer);
    if (stalled.length > 0) this.timer = clock.after(RECHECK_MS, () => this.announce());
  }
}

function stalledDisks(): StalledDisk[] {
  const stalled = lanes.silent.filter(({ state }) => state === 'stalled');
  return ['system', 'pool', 'mount']
    .flatMap((kind) => stalled.filter((lane) => lane.kind === kind).map(({ name }) => ({ kind, name })))
    .slice(0, DISKS_MAX);
}
