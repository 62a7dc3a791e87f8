import { afterEach, beforeEach, describe, expect, test } from '@jest/globals';
import { roomForFiles } from '@incus/db/repositories/admission/stored-files.js';
import { getProject, insertProject, updateProject } from '@incus/db/repositories/projects/projects.repository.js';
import { archive, ImagesSlice, METADATA, sha256, unified } from '../../../../../../test/fixtures/images-slice.js';
import { StreamTree } from '../../../../../../test/fixtures/stream-server.js';
import { until } from '../../../../../../test/fixtures/until.js';
import type { SourceImage } from '../image-source.port.js';
import { ImageSourceService } from '../image-source.service.js';

let origin: ImagesSlice;
let slice: ImagesSlice;
let mirror: StreamTree;

const addProject = (to: ImagesSlice, name: string, hasImages = true): Promise<unknown> =>
  to.store.transaction((tx) => insertProject(tx, name, { description: '', config: { 'features.images': String(hasImages) } }));

beforeEach(async () => {
  [origin, slice, mirror] = await Promise.all([ImagesSlice.start(), ImagesSlice.start(), StreamTree.start()]);
  await Promise.all([addProject(origin, 'team'), addProject(slice, 'one'), addProject(slice, 'two'), addProject(slice, 'sharing', false)]);
});
afterEach(async () => {
  await Promise.all([origin.stop(), slice.stop(), mirror.stop()]);
});

const [OFFICIAL, OTHER] = [unified('official'), unified('other')];
const official = (): object => ({ server: origin.url, protocol: 'incus', certificate: origin.certificate, alias: 'busy' });
const mirrored = (): object => ({ server: mirror.url, protocol: 'simplestreams', certificate: mirror.certificate, alias: 'busy' });

async function publish(body: Buffer, project = 'default'): Promise<void> {
  await origin.send('DELETE', `/1.0/images/aliases/busy?project=${project}`, {});
  const headers = { 'x-incus-public': 'true', 'x-incus-aliases': 'alias=busy', 'x-incus-properties': 'maker=official' };
  expect((await origin.outcome(await origin.upload(body, headers, { query: `?project=${project}` }))).err).toBe('');
}

async function copy(project: string, source: object, more: object = {}): Promise<void> {
  const post = { auto_update: true, source: { type: 'image', mode: 'pull', ...source }, ...more };
  expect((await slice.outcome(await slice.send('POST', `/1.0/images?project=${project}`, post))).err).toBe('');
}

/** As a client that is restricted to the project. */
function launch(project: string, source: object, signal = new AbortController().signal): Promise<SourceImage> {
  const caller = { identity: { kind: 'tls', fingerprint: 'f', projects: new Set([project]) }, project, requestor: {} };
  const operation = { updateMetadata: () => undefined, allowCancel: () => undefined };
  return slice.app.nest.get(ImageSourceService).obtain(caller as never, source as never, '', operation as never, signal);
}

test('an alias that one project has resolved decides nothing for another', async () => {
  await publish(OTHER);
  await copy('one', official());
  await publish(OFFICIAL);
  expect((await launch('two', official())).fingerprint).toBe(sha256(OFFICIAL));
});

test('a copy from a remote project is updated from that project, and is not taken for the alias of default', async () => {
  await publish(OFFICIAL);
  await publish(OTHER, 'team');
  await copy('one', { ...official(), project: 'team' });
  for (const project of ['two', 'one']) expect((await launch(project, official())).fingerprint).toBe(sha256(OFFICIAL));
  expect((await launch('two', { ...official(), project: 'team' })).properties['x_server']).toBe(`${origin.url}?project=team`);
  await publish(unified('newer'), 'team');
  await slice.outcome(await slice.ask('POST', `/1.0/images/${sha256(OTHER)}/refresh?project=one`));
  expect(await slice.image(`${sha256(unified('newer'))}?project=one`)).toMatchObject({ auto_update: true });
});

test("a project gets the files of another project's image, but not its properties", async () => {
  await publish(OFFICIAL);
  await copy('one', official(), { public: true, filename: 'planted', properties: { maker: 'one', 'requirements.privileged': 'true' } });
  const { properties } = await launch('two', official());
  expect([properties['maker'], properties['requirements.privileged']]).toEqual(['official', undefined]);
  expect((await slice.image(`${sha256(OFFICIAL)}?project=two`))['filename']).not.toBe('planted');
  expect(origin.actions().filter((action) => action === 'image-retrieved')).toHaveLength(1);
});

test('a launch that caches an image in default neither describes nor updates it for those who name a different server', async () => {
  await publish(OFFICIAL);
  mirror.offer({ '20240101': { metadata: OFFICIAL } });
  await launch('sharing', mirrored());
  expect((await launch('default', official())).properties).toMatchObject({ maker: 'official', x_server: origin.url });
  await copy('default', official());
  const expected = { cached: false, properties: { maker: 'official' }, update_source: { server: origin.url } };
  expect(await slice.image(sha256(OFFICIAL))).toMatchObject(expected);
});

test('the update of a cached image does not take over an image of a different origin', async () => {
  await publish(OFFICIAL);
  await copy('default', official());
  mirror.offer({ '20240101': { metadata: OTHER } });
  await launch('sharing', mirrored());
  mirror.offer({ '20240201': { metadata: OFFICIAL } });
  const refreshed = await slice.outcome(await slice.ask('POST', `/1.0/images/${sha256(OTHER)}/refresh`));
  expect(refreshed.metadata).toEqual({ refreshed: true });
  expect(await slice.image(sha256(OFFICIAL))).toMatchObject({ cached: false, update_source: { server: origin.url } });
});

test('the same bytes in one file do not keep the two files of an image from a different project', async () => {
  const [metadata, rootfs] = [archive({ 'metadata.yaml': METADATA }), archive({ 'etc/motd': 'x' })];
  mirror.offer({ '20240101': { metadata, rootfs } });
  const body = Buffer.concat([metadata, rootfs]);
  const hostile = await StreamTree.start();
  try {
    hostile.offer({ '20240101': { metadata: body } });
    const source = { ...mirrored(), server: hostile.url, certificate: hostile.certificate };
    await expect(launch('one', source)).rejects.toThrow('no root file system');
    await copy('two', mirrored());
  } finally {
    await hostile.stop();
  }
});

test('a stalled download of one project delays no other project, with or without the image', async () => {
  await publish(OFFICIAL);
  await launch('two', official());
  mirror.offer({ '20240101': { metadata: OFFICIAL } });
  let isStalled = false;
  mirror.handler = (request) => request.url?.startsWith('/images/') === true && (isStalled = true);
  const cancel = new AbortController();
  const slow = launch('one', mirrored(), cancel.signal);
  await until(() => isStalled, 10_000, 'the download');
  for (const project of ['two', 'default']) expect((await launch(project, official())).fingerprint).toBe(sha256(OFFICIAL));
  cancel.abort();
  await expect(slow).rejects.toThrow('abort');
});

test('a request that waits for the download of a different one can be cancelled', async () => {
  mirror.offer({ '20240101': { metadata: OFFICIAL } });
  let isStalled = false;
  mirror.handler = (request) => request.url?.startsWith('/images/') === true && (isStalled = true);
  const cancel = new AbortController();
  const slow = launch('default', mirrored(), cancel.signal);
  await until(() => isStalled, 10_000, 'the download');
  const waiting = await slice.send('POST', '/1.0/images', { source: { type: 'image', mode: 'pull', ...mirrored() } });
  await until(async () => (await slice.ask('DELETE', String(waiting.headers.location))).status === 200, 2_000, 'the cancel');
  expect((await slice.outcome(waiting)).err).toContain('cancelled');
  cancel.abort();
  await expect(slow).rejects.toThrow('abort');
});

describe('what a launch caches in default', () => {
  const [A, B, C] = ['a', 'b', 'c'].map((letter) => unified(letter.repeat(100_000))) as [Buffer, Buffer, Buffer];
  const room = (): number | undefined => slice.store.readNow((view) => roomForFiles(view, getProject(view, 'limited').id));
  const limit = (bytes: number): Promise<unknown> =>
    slice.store.transaction((tx) =>
      insertProject(tx, 'limited', { description: '', config: { 'features.images': 'false', 'limits.disk': String(bytes) } }),
    );
  const refresh = async (image: Buffer): Promise<string> =>
    (await slice.outcome(await slice.ask('POST', `/1.0/images/${sha256(image)}/refresh`))).err;

  test('counts for the project of the launch, with or without an instance, until it is deleted or copied', async () => {
    await limit(2 * A.length + 1);
    for (const image of [A, B, C]) await publish(image);
    const exact = (image: Buffer): object => ({ ...official(), alias: '', fingerprint: sha256(image) });
    for (const image of [A, B]) await launch('limited', exact(image));
    await expect(launch('limited', exact(C))).rejects.toThrow('limits.disk');
    // Nor without a download.
    await copy('one', exact(C));
    await expect(launch('limited', exact(C))).rejects.toThrow('limits.disk');
    await launch('sharing', exact(C));
    await launch('limited', exact(C));
    expect(room()).toBe(1);
    await slice.outcome(await slice.ask('DELETE', `/1.0/images/${sha256(A)}`));
    expect(room()).toBe(A.length + 1);
    mirror.offer({ '20240101': { metadata: B } });
    await copy('default', mirrored());
    expect(room()).toBe(2 * A.length + 1);
  });

  test('is updated only from a server that this project may still use', async () => {
    await limit(2 * A.length);
    await publish(A);
    await launch('limited', official());
    await publish(B);
    const config = { 'features.images': 'false', restricted: 'true', 'restricted.images.servers': 'images.example.org' };
    await slice.store.transaction((tx) => updateProject(tx, getProject(tx, 'limited').id, { description: '', config }));
    expect(await refresh(A)).toContain('restricted.images.servers');
  });

  test('counts there after an update too, and is deleted if the update does not fit', async () => {
    await limit(2 * A.length);
    await publish(A);
    await launch('limited', official());
    await publish(B);
    expect([await refresh(A), room()]).toEqual(['', A.length]);
    const large = unified('l'.repeat(150_000));
    await publish(large);
    expect([await refresh(B), room()]).toEqual([expect.stringContaining('"limited" has no room'), 2 * A.length]);
    expect((await launch('sharing', official())).fingerprint).toBe(sha256(large));
  });
});
