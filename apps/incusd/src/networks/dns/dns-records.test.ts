import { describe, expect, test } from '@jest/globals';
import { readQuery, writeAnswer } from './dns-message.js';
import { labelsOf, nameText, readName } from './dns-names.js';
import { reverseName } from '@incus/drivers/network/addresses/ip-address.js';
import { encodeValue } from './dns-records.js';
import { isGenuine, signAnswer } from './transaction-signature.js';

test.each([
  ['A', '192.0.2.1', '1 c0000201'],
  ['aaaa', '2001:db8::1', '28 20010db8000000000000000000000001'],
  ['MX', '10 mx.example.', '15 000a026d78076578616d706c6500'],
  ['SRV', '1 2 80 a.', '33 000100020050016100'],
  ['TXT', '"a b" c\\;', '16 0361206202633b'],
  ['TXT', 'a\\ b', '16 03612062'],
  ['TXT', 'x'.repeat(256), `16 ff${'78'.repeat(255)}0178`],
  ['MX', '10 @', '15 000a017a00'],
  ['CAA', '0 issue "ca.example"', '257 0005697373756563612e6578616d706c65'],
  ['SSHFP', '1 9 ABCD ef', '44 0109abcdef'],
  ['A', '192.0.2.1 more', undefined],
  ['MX', '70000 mx.', undefined],
  ['LOC', 'somewhere', undefined],
])('%s %s', (type, value, expected) => {
  const encoded = encodeValue(type, value, 'z');
  expect(encoded && `${encoded.code} ${encoded.data.toString('hex')}`).toBe(expected);
});

test('addresses are converted to their reverse names', () => {
  expect(reverseName('192.0.2.7')).toBe('7.2.0.192.in-addr.arpa');
  expect(reverseName('2001:db8::7')).toBe(`7.${'0.'.repeat(23)}8.b.d.0.1.0.0.2.ip6.arpa`);
});

test('names may have dots inside labels; overlong names and bad compression pointers are refused', () => {
  expect(nameText(labelsOf('a\\.b.example') ?? [])).toBe('a\\.b.example.');
  expect([labelsOf('a..b'), labelsOf('x'.repeat(64)), labelsOf('a.'.repeat(128))]).toEqual([undefined, undefined, undefined]);
  expect(() => readName(Buffer.from([0xc0, 0x00]), 0)).toThrow(RangeError);
  expect(readQuery(Buffer.from('0001000000010000', 'hex'))).toBeUndefined();
});

/** As `dig -y` sent it for a zone transfer. */
const SIGNED =
  '8e0200200001000000000002076578616d706c65036e65740000fc000100002904d0000000000000076578616d706c650a6e65745f7365636f6e640000fa00ff' +
  '00000000003d0b686d61632d7368613235360000006b25521a012c0020c7be047ea663f02900e0f10f47f396a357c210b3317e3f0e74a77c262d1ef1098e0200000000';
const SECRET = 'c2VjcmV0LXNlY3JldC1zZWNyZXQ=';

describe('TSIG signatures', () => {
  const query = readQuery(Buffer.from(SIGNED, 'hex'));
  const signature = query?.signature;
  if (query === undefined || signature === undefined) throw new Error('the question has no signature');
  const sentMs = signature.timeS * 1000;

  test('are valid only with the right secret and for a few minutes', () => {
    expect(nameText(signature.key)).toBe('example.net_second.');
    expect(isGenuine(signature, SECRET, sentMs)).toBe(true);
    expect(isGenuine(signature, 'b3RoZXI=', sentMs)).toBe(false);
    expect(isGenuine(signature, SECRET, sentMs + 301_000)).toBe(false);
  });

  test('a zone too large for one message takes several, each signed', () => {
    const record = { labels: labelsOf('host.example.net') ?? [], ttlS: 300, code: 16, data: Buffer.alloc(30_000) };
    const messages = writeAnswer(query, { code: 0, records: [record, record, record] });
    expect(messages.map((message) => message.readUInt16BE(6))).toEqual([2, 1]);
    const signed = signAnswer(messages, signature, SECRET, sentMs);
    expect(signed.map((message) => message.readUInt16BE(10))).toEqual([1, 1]);
    for (const message of signed) expect(message.length).toBeLessThan(65_536);
  });
});

test.each([
  ['SSHFP', `4 2 ${'ab'.repeat(32)}`, `4 2 ${'ab'.repeat(20)}`],
  ['DS', `1 8 1 ${'ab'.repeat(20)}`, '1 8 1 abcd'],
  ['CAA', '0 issue "x"', '0 is-sue "x"'],
  ['NAPTR', '1 1 "u" "x" "!^.*$!sip:a@b!i" .', '1 1 "u" "x" "bad" .'],
])('a value of %s that would spoil a zone transfer is refused', (type, good, bad) => {
  expect([encodeValue(type, good), encodeValue(type, bad)]).toEqual([expect.anything(), undefined]);
});
