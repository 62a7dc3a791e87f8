import { describe, expect, test } from '@jest/globals';
import { createHmac } from 'node:crypto';
import { Readable } from 'node:stream';
import { Seeded } from '../../../../../../test/simulation/seeded.js';
import { digestFor } from './checksums.js';
import { payloadOf } from './payload.js';
import { S3Error } from './s3-error.js';
import { encodedPath, parseRequest, type S3Request } from './s3-request.js';
import { claimOf, type Proof, withoutSignature } from './signature.js';
import { childrenOf, childText, element, readXml } from './xml.js';

/** The examples are those of Amazon's documentation. */
const SECRET = 'wJalrXUtnFEMI/K7MDENG/bPxRfiCYEXAMPLEKEY';
const CREDENTIAL = 'example/20130524/us-east-1/s3/aws4_request';
const NOW = Date.parse('2013-05-24T00:00:00Z');
const MINUTE = 60_000;

type Headers = Readonly<Record<string, string>>;
const requestOf = (method: string, url: string, headers: Headers): S3Request => parseRequest(method, url, Object.entries(headers).flat());
const proofOf = (request: S3Request, nowMs = NOW): Proof | undefined => claimOf(request, nowMs).verify(SECRET);

const signed = (headers: Headers, signature: string): Headers => ({
  ...headers,
  authorization: `AWS4-HMAC-SHA256 Credential=${CREDENTIAL},SignedHeaders=${Object.keys(headers).join(';')},Signature=${signature}`,
});

const HOST = { host: 'examplebucket.s3.amazonaws.com' };
const GET = signed(
  {
    ...HOST,
    range: 'bytes=0-9',
    'x-amz-content-sha256': 'e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855',
    'x-amz-date': '20130524T000000Z',
  },
  'f0e8bdb87c964420e857bd35b5d6ed310bd44f0170aba48dd91039c6036bdb41',
);
const URL = [
  '/test.txt?X-Amz-Algorithm=AWS4-HMAC-SHA256',
  `X-Amz-Credential=${encodeURIComponent(CREDENTIAL.replace('example', ['AKIA', 'IOSFODNN7EXAMPLE'].join('')))}`,
  'X-Amz-Date=20130524T000000Z&X-Amz-Expires=86400&X-Amz-SignedHeaders=host',
  'X-Amz-Signature=aeeed9bbccd4d02ee5c0109b86d86835f995330da4c265957d157751f604d404',
].join('&');

/** Whether it is accepted. Any error but an S3Error fails the test. */
async function accepts(attempt: () => unknown): Promise<boolean> {
  try {
    return (await attempt()) !== undefined;
  } catch (error) {
    expect(error).toBeInstanceOf(S3Error);
    return false;
  }
}

function mutated(random: Seeded, text: string): string {
  const at = random.below(text.length);
  const other = random.pick(Array.from('019az/%&=;,.: \n\xe9').filter((char) => char !== text[at]));
  return `${text.slice(0, at)}${other}${text.slice(at + 1)}`;
}

describe('a signature', () => {
  test('in the header is valid for its secret, within 15 minutes', () => {
    const request = requestOf('GET', '/test.txt', GET);
    expect(proofOf(request, NOW + 14 * MINUTE)).toBeDefined();
    expect(claimOf(request, NOW).verify('other')).toBeUndefined();
    for (const skew of [-16, 16]) expect(() => proofOf(request, NOW + skew * MINUTE)).toThrow('15 minutes');
  });

  test('in the URL is valid until it expires, for its method only', () => {
    const request = requestOf('GET', URL, HOST);
    expect(proofOf(request, NOW + 1439 * MINUTE)).toBeDefined();
    expect(withoutSignature(request).query.size).toBe(0);
    expect(() => proofOf(request, NOW + 1441 * MINUTE)).toThrow('expired');
    expect(() => proofOf(request, NOW - 16 * MINUTE)).toThrow('not valid yet');
    expect(proofOf(requestOf('DELETE', URL, HOST))).toBeUndefined();
    expect(() => proofOf(requestOf('GET', URL.replace('86400', '604801'), HOST))).toThrow('7 days');
  });

  test('does not cover headers or parameters that are added later', () => {
    expect(() => proofOf(requestOf('GET', URL, { ...HOST, 'x-amz-copy-source': 'b/k' }))).toThrow('must be signed');
    expect(proofOf(requestOf('GET', `${URL}&x-amz-copy-source=b/k`, HOST))).toBeUndefined();
    expect(() => proofOf(requestOf('GET', '/b/k?AWSAccessKeyId=a&Expires=1369353660&Signature=s&acl', HOST))).toThrow('version 2');
  });

  test('of version 2 covers the part of an upload and the headers in the URL, for 7 days at most', () => {
    const expires = NOW / 1000 + 60;
    const text = `PUT\n\ntext/plain\n${expires}\nx-amz-meta-a:b\n/b/k?partNumber=1&uploadId=u`;
    const signature = encodeURIComponent(createHmac('sha1', SECRET).update(text).digest('base64'));
    const url = `/b/k?uploadId=u&partNumber=1&AWSAccessKeyId=a&Signature=${signature}&content-type=text%2Fplain&x-amz-meta-a=b&Expires=${expires}`;
    const request = requestOf('PUT', url, HOST);
    expect(proofOf(request)).toBeDefined();
    expect([...withoutSignature(request).query.keys()]).toEqual(['uploadId', 'partNumber']);
    expect(withoutSignature(request).headers.get('content-type')).toBe('text/plain');
    for (const part of ['uploadId=u', 'partNumber=1', 'plain', 'meta-a=b'])
      expect(proofOf(requestOf('PUT', url.replace(part, `${part}0`), HOST))).toBeUndefined();
    expect(() => proofOf(request, NOW - 8 * 1440 * MINUTE)).toThrow('7 days');
  });

  test('in the URL passes a checksum on, except that of an empty body', () => {
    const checksumOf = (value: string) =>
      withoutSignature(requestOf('PUT', `/b/k?x-amz-checksum-crc32=${encodeURIComponent(value)}`, HOST)).headers.get(
        'x-amz-checksum-crc32',
      );
    expect([checksumOf('AAAAAA=='), checksumOf('y/Q5Jg==')]).toEqual([undefined, 'y/Q5Jg==']);
  });

  test('is refused after any change of the URL or a signed header', async () => {
    const random = new Seeded(1);
    for (let round = 0; round < 500; round++) {
      const name = random.pick(['host', 'range', 'x-amz-date', 'x-amz-content-sha256']);
      const [url, headers] = [mutated(random, URL), { ...GET, [name]: mutated(random, GET[name] ?? '') }];
      expect([url, await accepts(() => proofOf(requestOf('GET', url, HOST)))]).toEqual([url, false]);
      expect([headers, await accepts(() => proofOf(requestOf('GET', '/test.txt', headers)))]).toEqual([headers, false]);
    }
  });
});

function inPieces(random: Seeded, text: string): Readable {
  const pieces: Buffer[] = [];
  for (let rest = Buffer.from(text, 'latin1'); rest.length > 0; rest = rest.subarray(pieces.at(-1)?.length))
    pieces.push(rest.subarray(0, random.between(1, random.pick([3, 100, 20_000]))));
  return Readable.from(pieces);
}

const read = async (request: S3Request, proof: Proof, body: Readable): Promise<string> =>
  Buffer.concat(await Readable.from(payloadOf(request, proof, body).chunks).toArray()).toString('latin1');

describe('an aws-chunked body', () => {
  const headers = signed(
    {
      'content-encoding': 'aws-chunked',
      'content-length': '66824',
      host: 's3.amazonaws.com',
      'x-amz-content-sha256': 'STREAMING-AWS4-HMAC-SHA256-PAYLOAD',
      'x-amz-date': '20130524T000000Z',
      'x-amz-decoded-content-length': '66560',
      'x-amz-storage-class': 'REDUCED_REDUNDANCY',
    },
    '4f232c4386841ef735655705268965c44a0e4690baa4adea153f7db9fa80a0a9',
  );
  const request = requestOf('PUT', '/examplebucket/chunkObject.txt', headers);
  const chunk = (bytes: number, signature: string): string =>
    `${bytes.toString(16)};chunk-signature=${signature}\r\n${'a'.repeat(bytes)}\r\n`;
  const chunks = [
    chunk(65_536, 'ad80c730a21e5b8d04586a2213dd63b9a0e99e0e2307b0ade35a65485a288648'),
    chunk(1024, '0055627c9e194cb4542bae2aa5492e3c1575bbb81b612b7d234b86a503ef5497'),
    chunk(0, 'b6c6ea8a5354eaf15b3cb7646744f4275b71ea724fed81ceb9323e279d449df9'),
  ];

  test('is decoded however it arrives, and refused when it is changed, cut or reordered', async () => {
    const random = new Seeded(2);
    const attempt = (body: string): Promise<string> => read(request, proofOf(request)!, inPieces(random, body));
    const whole = chunks.join('');
    for (let round = 0; round < 25; round++) {
      expect((await attempt(whole)) === 'a'.repeat(66_560)).toBe(true);
      const at = random.below(3);
      const changed = chunks.map((one, index) => (index === at ? `${mutated(random, one.slice(0, -4))}${one.slice(-4)}` : one));
      for (const body of [changed.join(''), whole.slice(0, random.below(whole.length - 4)), chunks.toSpliced(at, 1).join('')])
        expect(await accepts(() => attempt(body))).toBe(false);
    }
  });

  test('without signatures must match the checksum in its trailer', async () => {
    const unsigned = requestOf('PUT', '/b/k', { 'x-amz-trailer': 'x-amz-checksum-crc32' });
    const attempt = (body: string): Promise<string> =>
      read(unsigned, { payload: 'STREAMING-UNSIGNED-PAYLOAD-TRAILER' }, inPieces(new Seeded(3), body));
    expect(await attempt('4\r\n1234\r\n5\r\n56789\r\n0\r\nx-amz-checksum-crc32:y/Q5Jg==\r\n\r\n')).toBe('123456789');
    await expect(attempt('4\r\n1234\r\n0\r\nx-amz-checksum-crc32:y/Q5Jg==\r\n\r\n')).rejects.toThrow('crc32');
    await expect(attempt('4\r\n1234\r\n0\r\n\r\n')).rejects.toThrow('crc32');
    await expect(attempt('1'.repeat(100_000))).rejects.toThrow('malformed');
  });

  test('may have chunks of the size of packets, but not many tiny ones', async () => {
    const attempt = (bytes: number): Promise<string> => {
      const body = `${`${bytes.toString(16)}\r\n${'a'.repeat(bytes)}\r\n`.repeat(1000)}0\r\n\r\n`;
      return read(requestOf('PUT', '/b/k', {}), { payload: 'STREAMING-UNSIGNED-PAYLOAD-TRAILER' }, Readable.from([Buffer.from(body)]));
    };
    expect((await attempt(1400)).length).toBe(1_400_000);
    await expect(attempt(1)).rejects.toThrow('too small');
  });
});

test.each([
  ['crc32', 'cbf43926'],
  ['crc32c', 'e3069283'],
  ['crc64nvme', 'ae8b14860a799888'],
])('%s gives its check value', (name, value) => {
  const digest = digestFor(`x-amz-checksum-${name}`);
  for (const part of ['1234', '56789']) digest.update(Buffer.from(part));
  expect(digest.digest().toString('hex')).toBe(value);
});

test('any key passes through a URL and through XML unchanged', async () => {
  const random = new Seeded(4);
  for (let round = 0; round < 200; round++) {
    const key = Array.from({ length: random.between(1, 12) }, () => random.pick(Array.from('a/. +%?#&<>"\'\r\n\té€😀'))).join('');
    expect(parseRequest('GET', `/bucket/${encodedPath(key)}?a=b`, [])).toMatchObject({ bucket: 'bucket', key });
    const document = await readXml(Readable.from([Buffer.from(element('Delete', { Object: [{ Key: key }] }))]), 'Delete');
    expect(childrenOf(document, 'Object').map((object) => childText(object, 'Key'))).toEqual([key]);
  }
});

test.each([
  '<!DOCTYPE d [<!ENTITY e "text">]><Delete>&e;</Delete>',
  `<Delete>${'<a>'.repeat(40_000)}`,
  `<Delete>${' '.repeat(3 << 20)}</Delete>`,
  '<Other/>',
])('a document with entities, or too deep, large or different is refused (%#)', async (xml) => {
  await expect(readXml(Readable.from([Buffer.from(xml)]), 'Delete')).rejects.toBeInstanceOf(S3Error);
});
