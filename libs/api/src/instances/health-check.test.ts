import { expect, test } from '@jest/globals';
import { HEALTH_CHECK_RULES, healthCheckOf } from './health-check.js';
import { isSecretInstanceKey } from './instance-config-keys.js';

test.each([
  ['command', 'curl -f localhost', true],
  ['command', '[ "$A" = b ]', true],
  ['command', '["a", "b"]', true],
  ['command', '["a", b]', false],
  ['command', '["a", 1]', false],
  ['command', '["a\\u0000"]', false],
  ['command', '[]', false],
  ['http', '8080/health?deep=1', true],
  ['http', 'http://example.invalid/', false],
  ['http', '80/a HTTP/1.1\r\nHost: b', false],
  ['http', '80/a\n', false],
  ['http', '65536', false],
  ['tcp', '5432', true],
  ['tcp', '0', false],
  ['tcp', '80/', false],
  ['interval', '1m30s', true],
  ['interval', '1.5s', true],
  ['interval', '1ms', false],
  ['interval', '30', false],
  ['interval', '-5s', false],
  ['timeout', '2h', false],
  ['start_period', '0', true],
  ['retries', '0', false],
])('healthcheck.%s=%j is valid: %s', (name, value, isValid) => {
  expect(HEALTH_CHECK_RULES[`healthcheck.${name}`]?.(value) === undefined).toBe(isValid);
});

test('an instance has a check if it has a probe that is not disabled', () => {
  expect(healthCheckOf({ 'healthcheck.interval': '1s', 'healthcheck.command': '' })).toBeUndefined();
  expect(healthCheckOf({ 'healthcheck.tcp': '80', 'healthcheck.disabled': 'true' })).toBeUndefined();
  expect(healthCheckOf({ 'healthcheck.http': '80', 'healthcheck.command': '[ -f /a ]', 'healthcheck.interval': '1m500ms' })).toEqual({
    probes: [
      { kind: 'http', port: 80, path: '/' },
      { kind: 'command', command: ['/bin/sh', '-c', '[ -f /a ]'] },
    ],
    ...{ intervalMs: 60_500, timeoutMs: 30_000, startPeriodMs: 0, retries: 3 },
  });
});

test("the instance's keys override those of its image one by one, and invalid ones of the image do not count", () => {
  const image = { 'image.oci.healthcheck.command': '["up"]', 'image.oci.healthcheck.retries': '5', 'image.oci.healthcheck.interval': '0' };
  expect(healthCheckOf(image)).toMatchObject({ probes: [{ command: ['up'] }], retries: 5, intervalMs: 30_000 });
  expect(healthCheckOf({ ...image, 'healthcheck.retries': '1' })).toMatchObject({ probes: [{ command: ['up'] }], retries: 1 });
  expect(healthCheckOf({ ...image, 'healthcheck.disabled': 'true' })).toBeUndefined();
});

test("the command of the image's check is as secret as the instance's own", () => {
  expect(['healthcheck.command', 'image.oci.healthcheck.command', 'image.os'].map(isSecretInstanceKey)).toEqual([true, true, false]);
});
