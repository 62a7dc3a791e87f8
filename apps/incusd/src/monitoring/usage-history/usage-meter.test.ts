import { expect, test } from '@jest/globals';
import type { UsageReading } from '@incus/drivers/host/usage/usage-counters.js';
import { UsageMeter } from './usage-meter.js';

const reading = (cpuSeconds: number, sent: Readonly<Record<string, number>>, memoryBytes = 7): UsageReading => ({
  ...{ cpuSeconds, memoryBytes, readBytes: undefined, writtenBytes: undefined, receivedBytes: new Map() },
  sentBytes: new Map(Object.entries(sent)),
});
const at = (second: number, wallMs = 1e12 + second * 1000) => ({ wallMs, steadyMs: second * 1000 });

test('the first reading has no rates, and the second has those of the time between', () => {
  const meter = new UsageMeter();
  expect(meter.sample(reading(100, { a: 1000 }), at(0)).values).toEqual([NaN, 7, NaN, NaN, NaN, NaN, NaN]);
  expect(meter.sample(reading(115, { a: 1500 }), at(10))).toEqual({
    fromMs: 1e12,
    toMs: 1e12 + 10_000,
    values: [1.5, 7, NaN, NaN, NaN, 0, 50],
  });
});

test('a counter that is reset, goes or comes makes no spike, and the other devices still count', () => {
  const meter = new UsageMeter();
  meter.sample(reading(100, { reset: 9000, gone: 9000, steady: 0 }), at(0));
  const { values } = meter.sample(reading(1, { reset: 5, added: 1e12, steady: 100 }), at(10));
  expect([values[0], values[6]]).toEqual([NaN, 10]);
});

test.each([-86_400_000, 86_400_000])('a jump of the clock by %d ms changes no rate', (jumpMs) => {
  const meter = new UsageMeter();
  meter.sample(reading(0, {}), at(0));
  const { fromMs, toMs, values } = meter.sample(reading(10, {}), at(10, 1e12 + jumpMs));
  expect([toMs - fromMs, values[0]]).toEqual([10_000, 1]);
});

test('a long pause stays a gap', () => {
  const meter = new UsageMeter();
  meter.sample(reading(0, {}), at(0));
  const { fromMs, toMs, values } = meter.sample(reading(10, {}), at(3600));
  expect([toMs - fromMs, values[0]]).toEqual([1_000, NaN]);
});

test.each([-1, Number.POSITIVE_INFINITY, 1e300])('the impossible value %d counts as not measured', (bytes) => {
  expect(new UsageMeter().sample(reading(0, {}, bytes), at(0)).values[1]).toBeNaN();
});
