import { afterAll, beforeAll, expect, test } from '@jest/globals';
import { archive, ImagesSlice, METADATA } from '../../../../../../test/fixtures/images-slice.js';
import { StreamTree } from '../../../../../../test/fixtures/stream-server.js';

let slice: ImagesSlice;
let tree: StreamTree;
beforeAll(async () => {
  [slice, tree] = await Promise.all([ImagesSlice.start(), StreamTree.start()]);
  const login = `Basic ${btoa('me:hidden')}`;
  tree.handler = ({ headers }, response) => headers.authorization !== login && (response.writeHead(401).end(), true);
});
afterAll(() => Promise.all([slice.stop(), tree.stop()]));

const offer = (version: string): string =>
  tree.offer({ [version]: { metadata: archive({ 'metadata.yaml': METADATA }), rootfs: archive({ 'etc/motd': version }) } })[version] ?? '';

async function pull(source: object): ReturnType<ImagesSlice['outcome']> {
  const post = { auto_update: true, source: { type: 'image', mode: 'pull', certificate: tree.certificate, ...source } };
  return slice.outcome(await slice.send('POST', '/1.0/images', post));
}

test("an image is refreshed with its server's password, which no answer shows", async () => {
  const source = { protocol: 'simplestreams', server: tree.url.replace('://', '://me:hidden@'), alias: 'busy' };
  const first = offer('20240101');
  expect((await pull(source)).err).toBe('');
  const second = offer('20240201');
  expect(await slice.outcome(await slice.ask('POST', `/1.0/images/${first}/refresh`))).toMatchObject({ metadata: { refreshed: true } });
  expect(await slice.image(second)).toMatchObject({ update_source: { server: tree.url } });

  const failures = [
    await pull({ ...source, server: tree.url.replace('://', '://other:hidden@'), alias: 'none' }),
    await pull({ type: 'url', url: `${tree.url}/none.qcow2?X-Amz-Signature=hidden` }),
  ];
  expect(failures.map(({ err }) => err)).not.toContain('');
  expect(JSON.stringify([failures, (await slice.ask('GET', '/1.0/images?recursion=1')).json])).not.toContain('hidden');
});
