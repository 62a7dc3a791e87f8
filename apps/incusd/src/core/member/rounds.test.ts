import { afterEach, beforeEach, describe, expect, it, jest } from '@jest/globals';
import type { LogStatus } from '@incus/cluster/ports/replicated-log.js';
import { everyRound } from './rounds.js';

describe('rounds that concern other members', () => {
  let members = 1;
  let rounds = 0;
  let reachable = true;
  const listeners = new Set<(status: LogStatus) => void>();
  const log = {
    status: () =>
      ({ role: 'leader', leader: 'a', members: Array.from({ length: members }, () => ({ reachable })) }) as unknown as LogStatus,
    onStatus: (listener: (status: LogStatus) => void) => {
      listeners.add(listener);
      return () => void listeners.delete(listener);
    },
  };
  const told = (): void => listeners.forEach((listener) => listener(log.status()));
  let end = (): void => undefined;

  beforeEach(() => {
    jest.useFakeTimers();
    [members, rounds, reachable] = [1, 0, true];
    end = everyRound(
      {
        get log() {
          return log;
        },
      },
      500,
      () => void rounds++,
    );
  });
  afterEach(() => {
    end();
    expect(listeners.size).toBe(0);
    jest.useRealTimers();
  });

  it('are rare on a server alone, and begin when another one joins', () => {
    jest.advanceTimersByTime(60_000);
    expect(rounds).toBeGreaterThanOrEqual(2);
    expect(rounds).toBeLessThanOrEqual(4);
    rounds = 0;
    members = 2;
    told();
    jest.advanceTimersByTime(5_000);
    expect(rounds).toBeGreaterThanOrEqual(9);
  });

  it('are not delayed by frequent log events', () => {
    members = 3;
    told();
    for (let passed = 0; passed < 5_000; passed += 10) {
      jest.advanceTimersByTime(10);
      told();
    }
    expect(rounds).toBeGreaterThanOrEqual(9);
  });

  it('slow down in a calm cluster, until something changes', () => {
    members = 3;
    told();
    jest.advanceTimersByTime(12_000);
    rounds = 0;
    jest.advanceTimersByTime(20_000);
    expect(rounds).toBeLessThanOrEqual(10);
    rounds = 0;
    told();
    jest.advanceTimersByTime(2_000);
    expect(rounds).toBeGreaterThanOrEqual(3);
  });

  it('stay quick while a member is away', () => {
    [members, reachable] = [3, false];
    told();
    jest.advanceTimersByTime(30_000);
    rounds = 0;
    jest.advanceTimersByTime(5_000);
    expect(rounds).toBeGreaterThanOrEqual(9);
  });
});
