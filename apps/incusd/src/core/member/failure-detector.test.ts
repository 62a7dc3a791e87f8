import { EventEmitter } from 'node:events';
import { beforeEach, describe, expect, test } from '@jest/globals';
import type { LogStatus } from '@incus/cluster/ports/replicated-log.js';
import { FailureDetector, ROUND_MS } from './failure-detector.js';
import { noteOf } from './presence.js';

class Request extends EventEmitter {
  failure: string | undefined;
  destroy(error: Error): void {
    this.failure = error.message;
    this.emit('close');
  }
}

/** One other member, and a clock that goes in the detector's rounds of a quarter of a second. */
function world(): { readonly seconds: (count: number, isHeard: boolean) => void; readonly begin: () => Request } {
  let isHeard = true;
  const detector = new FailureDetector(() => ({ members: [{ id: 'other', reachable: isHeard }] }) as unknown as LogStatus);
  return {
    seconds: (count, heard) => {
      isHeard = heard;
      for (let round = 0; round < count * 4; round++) detector.round();
    },
    begin: () => {
      const request = new Request();
      detector.livenessOf('other').endWith(request);
      return request;
    },
  };
}

describe('a request to another member', () => {
  test('may take for ever while that is heard, and survives its short absences', () => {
    const { seconds, begin } = world();
    const request = begin();
    seconds(600, true);
    for (let pause = 0; pause < 10; pause++) {
      seconds(3, false);
      seconds(0.25, true);
    }
    expect(request.failure).toBeUndefined();
  });

  test('ends within seconds once nothing is heard', () => {
    const { seconds, begin } = world();
    const request = begin();
    seconds(600, true);
    seconds(4, false);
    expect(request.failure).toBe('the member does not respond');
  });

  test('has a second when the member was gone already: it may be back', () => {
    const { seconds, begin } = world();
    begin();
    seconds(60, false);
    const [hopeless, lucky] = [begin(), begin()];
    seconds(0.75, false);
    expect(hopeless.failure).toBeUndefined();
    lucky.emit('close');
    seconds(0.75, false);
    expect([hopeless.failure, lucky.failure]).toEqual(['the member does not respond', undefined]);
  });

  test('is left alone once the member is not in the log any more: it was removed, and is cleaning up', () => {
    const request = new Request();
    const detector = new FailureDetector(() => ({ members: [] }) as unknown as LogStatus);
    detector.livenessOf('removed').endWith(request);
    for (let round = 0; round < 240; round++) detector.round();
    expect(request.failure).toBeUndefined();
  });
});

describe('silence', () => {
  let members: Record<string, boolean>;
  let role: LogStatus['role'];
  let detector: FailureDetector;

  beforeEach(() => {
    members = { here: true, gone: true };
    role = 'follower';
    detector = new FailureDetector(
      () => ({ role, members: Object.entries(members).map(([id, reachable]) => ({ id, reachable })) }) as unknown as LogStatus,
    );
  });

  const pass = (ms: number): void => {
    for (let at = 0; at < ms; at += ROUND_MS) detector.round();
  };

  test('silence counts from when the log calls a member away until it is heard again', () => {
    pass(60_000);
    expect([detector.silentMs('here'), detector.silentMs('gone')]).toEqual([0, 0]);
    members['gone'] = false;
    pass(5_000);
    expect([detector.silentMs('here'), detector.silentMs('gone')]).toEqual([0, 5_000]);
    // Heard at once, not only with the next round.
    members['gone'] = true;
    expect(detector.silentMs('gone')).toBe(0);
    pass(ROUND_MS);
    members['gone'] = false;
    pass(1_000);
    expect(detector.silentMs('gone')).toBe(1_000);
  });

  test('who never came into the log, or was removed from it, is silent since somebody asked', () => {
    pass(60_000);
    expect([detector.isHeard('joining'), detector.silentMs('joining')]).toEqual([undefined, 0]);
    pass(2_000);
    expect(detector.silentMs('joining')).toBe(2_000);
    members['joining'] = true;
    pass(ROUND_MS);
    expect(detector.silentMs('joining')).toBe(0);
  });

  test('operators are told since the last heartbeat, which was before the log noticed', () => {
    pass(1_000);
    expect(detector.sinceHeartbeatMs('gone')).toBe(0);
    members['gone'] = false;
    pass(5_000);
    expect(detector.sinceHeartbeatMs('gone')).toBe(6_500);
  });

  test('a wait ends after its own patience, however long the member was silent before', () => {
    members['gone'] = false;
    pass(60_000);
    let givenUp = 0;
    const end = detector.wait('gone', { silentMs: 30_000, waitedMs: 30_000 }, () => givenUp++);
    pass(29_000);
    expect(givenUp).toBe(0);
    pass(1_000);
    expect(givenUp).toBe(1);
    end();
    pass(1_000);
    expect(givenUp).toBe(1);
  });

  test('a new leader waits anew', () => {
    members['gone'] = false;
    pass(60_000);
    expect(detector.silentWhileLeadingMs('gone')).toBe(0);
    role = 'leader';
    pass(3_000);
    expect([detector.silentWhileLeadingMs('gone'), detector.silentMs('gone')]).toEqual([3_000, 63_000]);
    role = 'follower';
    pass(ROUND_MS);
    expect(detector.silentWhileLeadingMs('gone')).toBe(0);
  });
});

test.each([
  ['restarting', true, true],
  ['restarting', false, false],
  ['stopping', true, false],
] as const)(
  'a member that fell silent while %s, with an open port: %s, is expected after five seconds: %s',
  async (phase, isOpen, isExpected) => {
    const status = { members: [{ id: 'other', reachable: false, note: noteOf(phase) }] } as unknown as LogStatus;
    const detector = new FailureDetector(
      () => status,
      async () => isOpen,
    );
    expect(detector.isExpected('other')).toBe(phase === 'restarting');
    detector.round(5_000);
    await Promise.resolve();
    expect(detector.isExpected('other')).toBe(isExpected);
  },
);

test('a request outlasts a short stall of its member, and a session outlasts a long one', () => {
  const detector = new FailureDetector(() => ({ members: [{ id: 'other', reachable: true, isStalled: true }] }) as unknown as LogStatus);
  const request = new Request();
  const session = new Request();
  detector.livenessOf('other').endWith(request);
  detector.livenessOf('other').endWithSilence(session);
  detector.round(15_000);
  expect(request.failure).toBeUndefined();
  detector.round(5_000);
  expect(request.failure).toBe('its system disk does not answer');
  expect(session.failure).toBeUndefined();
});

test('a leader does not count the stall of a member while its own disk is stalled', () => {
  const own = { id: 'self', reachable: true, isStalled: true };
  const status = { self: 'self', role: 'leader', members: [own, { ...own, id: 'other' }] };
  const detector = new FailureDetector(() => status as unknown as LogStatus);
  detector.round(60_000);
  own.isStalled = false;
  detector.round(250);
  expect(detector.stalledWhileLeadingMs('other')).toBe(250);
});
