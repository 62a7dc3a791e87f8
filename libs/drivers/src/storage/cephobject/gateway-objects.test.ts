import { once } from 'node:events';
import { createServer, type ServerResponse } from 'node:http';
import type { AddressInfo } from 'node:net';
import { expect, test } from '@jest/globals';
import { ENDPOINT } from './cephobject-keys.js';
import { GatewayConnection } from './gateway-connection.js';
import { readObjects } from './gateway-objects.js';

type Answer = (response: ServerResponse, url: URL) => void;

const list = (keys: readonly string[], isTruncated = false): string =>
  `<List><IsTruncated>${isTruncated}</IsTruncated>${keys.map((key) => `<Key>${key}</Key>`).join('')}</List>`;
const missing = (response: ServerResponse): void => void response.writeHead(404).end('<Error><Code>NoSuchKey</Code></Error>');

/** Reads the bucket `b` of a mock gateway. @returns `KEY=CONTENT` of each object */
async function exported(answer: Answer, silenceMs?: number): Promise<string[]> {
  const server = createServer(({ url = '' }, response) => answer(response, new URL(url, 'http://gateway'))).listen(0, '127.0.0.1');
  await once(server, 'listening');
  const pool = { [ENDPOINT]: `http://127.0.0.1:${(server.address() as AddressInfo).port}` };
  const gateway = await GatewayConnection.open(pool, { accessKey: 'a', secretKey: 's' }, new AbortController().signal, silenceMs);
  try {
    const found: string[] = [];
    for await (const { key, chunks } of readObjects(gateway, 'b')) for await (const chunk of chunks) found.push(`${key}=${String(chunk)}`);
    return found;
  } finally {
    gateway.close();
    server.close().closeAllConnections();
  }
}

test('keys are decoded from XML and from percent-encoding, across pages', async () => {
  const answer: Answer = (response, { pathname, searchParams }) => {
    if (pathname !== '/b') response.end(pathname);
    else response.end(searchParams.get('marker') === "it's" ? list(['z%20%2B']) : list(['it&apos;s'], true));
  };
  expect(await exported(answer)).toEqual(["it's=/b/it%27s", 'z +=/b/z%20%2B']);
});

test('an object that was deleted since the list is left out', async () => {
  const lists = [list(['gone']), list([])];
  expect(await exported((response, { pathname }) => (pathname === '/b' ? response.end(lists.shift()) : missing(response)))).toEqual([]);
});

test('an object that stays in the list but cannot be read fails the export', async () => {
  const answer: Answer = (response, { pathname }) => (pathname === '/b' ? response.end(list(['a'])) : missing(response));
  await expect(exported(answer)).rejects.toThrow('does not find it');
});

test('an answer that is not a list fails the export', async () => {
  await expect(exported((response) => response.end('<html></html>'))).rejects.toThrow('incomplete list');
});

test.each<[string, Answer]>([
  ['before the headers', () => undefined],
  ['within the body', (response) => response.write('<List>')],
])('a gateway that is silent %s fails the request', async (_, answer) => {
  await expect(exported(answer, 100)).rejects.toMatchObject({ kind: 'unavailable', message: expect.stringContaining('no answer') });
});
