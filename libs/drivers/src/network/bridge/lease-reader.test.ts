import { expect, test } from '@jest/globals';
import { LeaseReader } from './lease-reader.js';

const WHOLE = '1798877151 10:66:6a:7c:10:19 10.0.0.5 web *\n';

test.each([
  { when: 'is being written', texts: ['', '', WHOLE.slice(0, 20), WHOLE], isWorking: true, expected: WHOLE },
  { when: 'was written just after the first look', texts: ['', WHOLE], isWorking: false, expected: WHOLE },
  { when: 'is empty while dnsmasq rests', texts: ['', '', WHOLE], isWorking: false, expected: '' },
  { when: 'stays empty while dnsmasq works', texts: [], isWorking: true, expected: '' },
])('reads a lease file that $when', async ({ texts, isWorking, expected }) => {
  const left = [...texts];
  const read = (): string => left.shift() ?? '';
  expect(await new LeaseReader(read, () => isWorking).whole()).toBe(expected);
});

test('a caller that cannot wait gets the last whole content during a write', () => {
  const texts = [WHOLE, '', WHOLE.slice(0, 20)];
  let isWorking = true;
  const reader = new LeaseReader(
    () => texts.shift() ?? '',
    () => isWorking,
  );
  expect([reader.latest(), reader.latest(), reader.latest()]).toEqual([WHOLE, WHOLE, WHOLE]);
  isWorking = false;
  expect(reader.latest()).toBe('');
});
