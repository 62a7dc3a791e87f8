import { afterEach, beforeEach, describe, expect, it, jest } from '@jest/globals';
import { LoopDelay } from './loop-delay.js';

describe('delay of the event loop', () => {
  let nowMs = 1000;
  const delay = new LoopDelay(() => nowMs);

  beforeEach(() => void jest.useFakeTimers());
  afterEach(() => {
    delay.close();
    jest.useRealTimers();
  });

  it('tells a delay once, also one whose timer has not fired yet', () => {
    delay.noteWork();
    nowMs += 500;
    expect(delay.takeWorst()).toBeCloseTo(0.48);
    jest.advanceTimersByTime(20);
    expect(delay.takeWorst()).toBe(0);
  });

  it('watches nothing when there was no work for a while', () => {
    delay.noteWork();
    for (let round = 0; round < 200; round++) {
      nowMs += 20;
      jest.advanceTimersByTime(20);
    }
    expect(jest.getTimerCount()).toBe(0);
    nowMs += 500;
    expect(delay.takeWorst()).toBe(0);
  });
});
