import { expect, test } from '@jest/globals';
import { formatTime } from './format.js';
import { withLocalTimes, withoutFlags } from './messages.js';

test.each([
  ['It holds 3 instances. Move them, or use --force', 'It holds 3 instances. Move them'],
  ['Volume "a" exists. Choose a new name with --device data,source=NAME', 'Volume "a" exists. Choose a new name'],
  ['It has services. Use --in-place, or take it down', 'It has services. Take it down'],
  ['web: It cannot move. Use --stateless\ndb: It is gone', 'web: It cannot move\ndb: It is gone'],
  ['It cannot move: it runs systemd. To restart it on the target, use --stateless', 'It cannot move: it runs systemd'],
  ['Copy without them (--instance-only, --volume-only), or delete them', 'Copy without them, or delete them'],
])('the advice of %j loses its flag', (message, shown) => expect(withoutFlags(message)).toBe(shown));

test.each(['Failed to run: losetup --find: no device', 'It has data. Run "wipefs --all" on the host', 'Use --as'])('%j stays', (message) =>
  expect(withoutFlags(message)).toBe(message),
);

test('times become local, except in names and values', () => {
  const time = '2027-01-02T03:04:05.678Z';
  const names = `"${time}", web/${time} and at=${time}`;
  expect(withLocalTimes(`Frozen at ${time}. See ${names}`)).toBe(`Frozen at ${formatTime(time)}. See ${names}`);
});
