import { describe, expect, jest, test } from '@jest/globals';
import type { StopTarget } from '@incus/drivers/instance/driver.js';
import { holds, same } from '../../../../../test/simulation/holds.js';
import type { Seeded } from '../../../../../test/simulation/seeded.js';
import type { Activity } from '../core/instance-runtime.js';
import {
  cleanupAction,
  IDLE,
  isIdle,
  type PowerEvent,
  type PowerState,
  type RuntimeFacts,
  type Transition,
  transition,
} from './power-state.js';

type Event = PowerEvent<string>;

/** The effects of all events, in order. */
function effectsOf(events: readonly Event[], facts: Partial<RuntimeFacts> = {}): Transition<string>['effects'] {
  let state: PowerState<string> = IDLE;
  return events.flatMap((event) => {
    const next = transition(state, event, { activity: 'stop', isFailing: false, ...facts });
    state = next.state;
    return next.effects;
  });
}

const SHUTDOWN: readonly Event[] = [{ kind: 'stop-began' }, { kind: 'shutdown-requested' }];
const STOPPED: readonly Event[] = [{ kind: 'shutdown-wait-ended' }, { kind: 'stop-finished' }];
const HUNG = { activity: 'freeze', isFailing: true } as const;
const overdue = (request: string): Event => ({ kind: 'grace-expired', request });
const ended = (target: StopTarget = 'stop'): Event => ({ kind: 'guest-ended', target });
const kill = (request: string, interrupted: Activity = 'stop') => ({ kind: 'kill', request, interrupted });
const cleanUp = (target: StopTarget, killedBy?: string) => ({ kind: 'clean-up', target, killedBy }) as const;

describe('a forced stop', () => {
  test('kills the guest during a clean shutdown', () => {
    expect(effectsOf([...SHUTDOWN, overdue('a')])).toEqual([kill('a')]);
  });

  test('kills the guest when a request ahead of it begins a clean shutdown', () => {
    expect(effectsOf([overdue('a'), { kind: 'stop-began' }])).toEqual([]);
    expect(effectsOf([overdue('a'), ...SHUTDOWN])).toEqual([kill('a')]);
  });

  test('cuts short every clean restart ahead of it', () => {
    const events = [overdue('a'), ...SHUTDOWN, ended(), ...STOPPED, ...SHUTDOWN];
    expect(effectsOf(events, { activity: 'restart' })).toEqual([kill('a', 'restart'), kill('a', 'restart')]);
  });

  test('stays overdue when a request ahead of it expires later and gets the lock', () => {
    expect(effectsOf([overdue('forced'), overdue('host'), { kind: 'wait-ended', request: 'host' }, ...SHUTDOWN])).toEqual([kill('forced')]);
  });

  test('waits for other work on a guest that responds', () => {
    expect(effectsOf([overdue('a')], { activity: 'snapshot' })).toEqual([]);
  });

  test('kills a hung guest once, and the end is recorded as its stop', () => {
    expect(effectsOf([overdue('a'), { kind: 'guest-failing' }, ended()], HUNG)).toEqual([kill('a', 'freeze'), cleanUp('stop', 'a')]);
  });

  test('has no part in an end that comes after its kill has returned', () => {
    expect(effectsOf([overdue('a'), { kind: 'kill-finished', request: 'a' }, ended()], HUNG).at(-1)).toEqual(cleanUp('stop'));
  });

  test('does not kill a hung guest without the lock when no activity blocks it', () => {
    expect(effectsOf([overdue('a')], { activity: undefined, isFailing: true })).toEqual([]);
  });
});

describe.each(['stop', 'reboot', 'fenced'] as const)('a guest that ends with the target "%s"', (target) => {
  test('is left to the request that is stopping it', () => {
    expect(effectsOf([...SHUTDOWN, ended(target)])).toEqual([]);
    expect(effectsOf([{ kind: 'stop-began' }, ended(target)])).toEqual([]);
  });

  test('is cleaned up in the background after a stop was cancelled or timed out', () => {
    expect(effectsOf([...SHUTDOWN, ...STOPPED, ended(target)])).toEqual([cleanUp(target)]);
  });
});

test.each([
  // target, killed by, on this member, boot.autorestart, action, uses up a restart
  ['stop', undefined, true, false, 'record-stop', true],
  ['stop', undefined, true, true, 'restart', true],
  ['poweroff', undefined, true, true, 'record-stop', false],
  ['reboot', undefined, true, false, 'restart', false],
  ['stop', 'a', true, true, 'record-stop', false],
  ['reboot', 'a', true, true, 'record-stop', false],
  ['fenced', 'a', true, true, 'release', false],
  ['reboot', undefined, false, true, 'release', false],
] as const)(
  'target %s, killed by %s, on this member: %s, autorestart: %s gives %s',
  (target, killer, isOnThisMember, auto, action, asks) => {
    const takeAutoRestart = jest.fn(() => auto);
    expect(cleanupAction(cleanUp(target, killer), { isOnThisMember, takeAutoRestart })).toBe(action);
    expect(takeAutoRestart).toHaveBeenCalledTimes(Number(asks));
  },
);

interface Request {
  readonly activity: Activity;
  /** The events that it sends while holding its lock. */
  readonly script: PowerEvent<Request>[];
  grace: 'none' | 'running' | 'expired';
}

/** One instance with its queue, driven as the services drive it, in a random order. It checks every effect against its own books. */
class World {
  state: PowerState<Request> = IDLE;
  private readonly queue: Request[] = [];
  private holder: Request | undefined;
  private isRunning = true;
  private isFailing = false;
  private isStopping = false;
  private shutdown: { wasKilled: boolean } | undefined;
  private readonly kills: Request[] = [];
  private readonly killers = new Set<Request>();
  private cleanups = 0;

  constructor(private readonly random: Seeded) {}

  get isBusy(): boolean {
    return this.holder !== undefined || this.queue.length + this.kills.length + this.cleanups > 0;
  }

  step(takesRequests: boolean): void {
    const steps = [this.advance, this.advance, this.expire, this.finishKill, this.finishCleanup];
    this.random.pick(takesRequests ? [...steps, this.enqueue, this.changeGuest] : steps)();
    same(this.state.cleanups, this.cleanups, 'cleanups');
    if (this.shutdown !== undefined && this.queue.some(({ grace }) => grace === 'expired'))
      same(this.shutdown.wasKilled, true, 'a clean shutdown ahead of an overdue request is cut short');
  }

  private readonly enqueue = (): void => {
    const activity = this.random.pick<Activity>(['stop', 'restart', 'snapshot', 'start']);
    const stops = activity === 'stop' || activity === 'restart';
    const waits = this.random.chance(0.6) ? (['shutdown-requested', 'shutdown-wait-ended'] as const) : [];
    const script = stops ? (['stop-began', ...waits, 'stop-finished'] as const).map((kind) => ({ kind })) : [];
    this.queue.push({ activity, script, grace: stops && this.random.chance(0.6) ? 'running' : 'none' });
  };

  private readonly advance = (): void => {
    const event = this.holder?.script.shift();
    if (event !== undefined) {
      this.isStopping = event.kind !== 'stop-finished';
      this.shutdown = event.kind === 'shutdown-requested' ? { wasKilled: false } : undefined;
      return void this.send(event);
    }
    if (this.holder?.activity === 'start' || this.holder?.activity === 'restart') this.isRunning = true;
    this.holder = this.queue.shift();
    if (this.holder !== undefined) this.send({ kind: 'wait-ended', request: this.holder });
  };

  private readonly expire = (): void => {
    const waiting = this.queue.filter(({ grace }) => grace === 'running');
    if (waiting.length === 0) return;
    const request = this.random.pick(waiting);
    request.grace = 'expired';
    this.send({ kind: 'grace-expired', request });
    if (this.isFailing && this.holder !== undefined) same(this.killers.has(request), true, 'an overdue request kills a hung guest');
  };

  private readonly changeGuest = (): void => {
    if (!this.isRunning) return;
    if (this.random.chance(0.4)) return this.endGuest(this.random.pick(['stop', 'reboot', 'fenced']));
    this.isFailing = !this.isFailing;
    if (this.isFailing) this.send({ kind: 'guest-failing' });
  };

  private readonly finishKill = (): void => {
    const request = this.kills[0];
    if (request === undefined) return;
    // A kill may fail.
    if (this.isRunning && this.random.chance(0.8)) this.endGuest('stop');
    this.kills.shift();
    this.send({ kind: 'kill-finished', request });
  };

  private readonly finishCleanup = (): void => {
    if (this.cleanups === 0) return;
    this.cleanups--;
    this.send({ kind: 'cleanup-finished' });
  };

  private endGuest(target: StopTarget): void {
    const effects = this.send({ kind: 'guest-ended', target });
    same(effects.length + Number(this.isStopping), 1, 'parties that clean up after an end');
    this.isRunning = this.isFailing = false;
  }

  private send(event: PowerEvent<Request>): Transition<Request>['effects'] {
    // Frozen, so that a transition that changes its input throws.
    Object.freeze(Object.freeze(this.state).overdue);
    const { state, effects } = transition(this.state, event, { activity: this.holder?.activity, isFailing: this.isFailing });
    this.state = state;
    for (const effect of effects) {
      if (effect.kind === 'kill') this.checkKill(effect.request, effect.interrupted);
      else {
        this.cleanups++;
        same(effect.killedBy === undefined || this.kills.includes(effect.killedBy), true, 'an end is credited only to a kill in progress');
      }
    }
    return effects;
  }

  private checkKill(request: Request, interrupted: Activity | undefined): void {
    same(this.queue.includes(request) && request.grace === 'expired', true, 'only an overdue request that still waits kills');
    same(interrupted, this.holder?.activity, 'the interrupted activity');
    if (this.shutdown !== undefined) this.shutdown.wasKilled = true;
    else same(this.isFailing && !this.killers.has(request), true, 'outside a shutdown only a hung guest is killed, once');
    this.kills.push(request);
    this.killers.add(request);
  }
}

holds('in any order of events each end is cleaned up once, overdue requests are not blocked, and the state returns to idle', (random) => {
  const world = new World(random);
  for (let step = 0; step < 400; step++) world.step(true);
  while (world.isBusy) world.step(false);
  same(isIdle(world.state), true, 'idle at the end');
});
