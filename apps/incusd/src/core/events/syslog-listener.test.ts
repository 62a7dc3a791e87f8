import { execFileSync } from 'node:child_process';
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from '@jest/globals';
import { DaemonSlice } from '../../../../../test/fixtures/daemon-slice.js';
import { aclEvent } from './syslog-listener.js';

test.each([
  [
    '<29> ovs|ovn-controller|00017|acl_log(foo)|INFO|name="a|b"',
    'info',
    'name="a|b"',
    { application: 'ovn-controller', sequence: '00017' },
  ],
  ['<29> ovs|00017|acl_log|WARN|dropped', 'warning', 'dropped', { sequence: '00017' }],
])('a rule that matched: %s', (line, level, message, context) => {
  expect(aclEvent(line)).toEqual({ level, message, context });
});

test.each(['', 'hello', '<29> ovs|00017|rconn|INFO|unix:/run/x: connected', 'a|b|acl_log|INFO'])('nothing else counts: %s', (line) => {
  expect(aclEvent(line)).toBeUndefined();
});

let slice: DaemonSlice;
beforeAll(async () => void (slice = await DaemonSlice.start()));
afterAll(() => slice.dispose());

test('the socket comes and goes with the key', async () => {
  const path = join(slice.dir, 'syslog.socket');
  await slice.ok('PATCH', '/1.0', { config: { 'core.syslog_socket': 'true' } });
  expect(existsSync(path)).toBe(true);
  const send = `import socket; socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM).sendto(b"<29> ovs|1|acl_log|INFO|x\\n", ${JSON.stringify(path)})`;
  execFileSync('python3', ['-c', send]);
  await slice.ok('PATCH', '/1.0', { config: { 'core.syslog_socket': '' } });
  expect(existsSync(path)).toBe(false);
});

test.each(['core.debug_address=127.0.0.1:1'])('what would do nothing is refused: %s', async (setting) => {
  const [key = '', value] = setting.split('=');
  const { status, error } = await slice.ask('PATCH', '/1.0', { config: { [key]: value } });
  expect({ status, error }).toEqual({ status: 501, error: expect.stringContaining(key) });
});
