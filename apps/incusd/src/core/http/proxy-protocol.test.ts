import { request } from 'node:https';
import { connect as connectTcp } from 'node:net';
import { connect as connectTls } from 'node:tls';
import { afterAll, beforeAll, describe, expect, test } from '@jest/globals';
import { DaemonSlice, type TlsClient } from '../../../../../test/fixtures/daemon-slice.js';
import { readProxyHeader } from './proxy-protocol.js';

const HELLO = Buffer.from('160301', 'hex');
const binary = (rest: string): Buffer => Buffer.from(`0d0a0d0a000d0a515549540a${rest}`, 'hex');

describe('a PROXY header', () => {
  test.each([
    ['text', Buffer.from('PROXY TCP4 203.0.113.7 10.0.0.1 5000 8443\r\n'), '203.0.113.7'],
    ['text, IPv6', Buffer.from('PROXY TCP6 2001:db8:0::7 ::1 5000 8443\r\n'), '2001:db8::7'],
    ['text, unknown', Buffer.from('PROXY UNKNOWN\r\n'), undefined],
    ['binary', binary('2111000ccb0071070a000001138820fb'), '203.0.113.7'],
    ['binary, IPv6', binary('2121002420010db800000000000000000000000700000000000000000000000000000001138820fb'), '2001:db8::7'],
    ['binary, of the proxy itself', binary('20000000'), undefined],
    ['none', Buffer.alloc(0), undefined],
  ])('%s', (_name, header, client) => {
    expect(readProxyHeader(Buffer.concat([header, HELLO]))).toEqual({ client, bytes: header.length });
    for (let length = 1; length < header.length; length++) expect(readProxyHeader(header.subarray(0, length))).toBeUndefined();
  });

  test.each([
    ['no address', Buffer.from('PROXY TCP4 nowhere 10.0.0.1 1 2\r\n')],
    ['no end', Buffer.from(`PROXY TCP4 ${'1'.repeat(200)}`)],
    ['another version', binary('3111000ccb0071070a000001138820fb')],
    ['too short', binary('21110004cb007107')],
  ])('that cannot be read is refused: %s', (_name, header) => {
    expect(() => readProxyHeader(header)).toThrow('PROXY header');
  });
});

describe('behind a proxy', () => {
  let slice: DaemonSlice;
  let port: number;
  let user: TlsClient;
  beforeAll(async () => {
    slice = await DaemonSlice.start();
    port = Number((await slice.listen()).split(':')[1]);
    user = await slice.client('user');
    const certificate = user.certificate.certificate.replaceAll(/-----.*-----|\n/g, '');
    await slice.ok('POST', '/1.0/certificates', { name: 'user', type: 'client', certificate });
  });
  afterAll(() => slice.dispose());

  /** @returns Who made the profile, as its event says; or why the connection ended. */
  const madeFrom = (profile: string, header: string): Promise<string | undefined> =>
    new Promise((resolve) => {
      const tcp = connectTcp(port, '127.0.0.1', () => tcp.write(header));
      const { certificate: cert, key } = user.certificate;
      const createConnection = (): ReturnType<typeof connectTls> => connectTls({ socket: tcp, cert, key, rejectUnauthorized: false });
      const asked = request({ method: 'POST', path: '/1.0/profiles', createConnection }, (response) => {
        response.resume().once('end', () => {
          tcp.destroy();
          resolve(slice.events.find(({ lifecycle }) => lifecycle.source === `/1.0/profiles/${profile}`)?.lifecycle.requestor?.address);
        });
      });
      asked.once('error', () => resolve('refused'));
      asked.end(JSON.stringify({ name: profile }));
    });

  test('events name the address of the client, if the proxy is trusted', async () => {
    const header = 'PROXY TCP4 203.0.113.7 10.0.0.1 5000 8443\r\n';
    expect(await madeFrom('a', header)).toBe('refused');
    await slice.ok('PATCH', '/1.0', { config: { 'core.https_trusted_proxy': '10.0.0.9, 127.0.0.1' } });
    expect(await madeFrom('b', header)).toBe('203.0.113.7');
    expect(await madeFrom('c', '')).toBe('127.0.0.1');
    expect(await madeFrom('d', 'PROXY nonsense\r\n')).toBe('refused');
    expect(await slice.ask('PATCH', '/1.0', { config: { 'core.https_trusted_proxy': 'proxy.example' } })).toMatchObject({ status: 400 });
  });
});
