import { afterEach, beforeEach, describe, expect, test } from '@jest/globals';
import { ImagesSlice, sha256, unified } from '../../../../../test/fixtures/images-slice.js';

let slice: ImagesSlice;
beforeEach(async () => {
  slice = await ImagesSlice.start();
});
afterEach(() => slice.stop());

describe('aliases', () => {
  let fingerprint: string;
  const at = (name: string): string => `/1.0/images/aliases/${name}`;
  beforeEach(async () => {
    const body = unified();
    fingerprint = sha256(body);
    await slice.outcome(await slice.upload(body));
  });

  test('are created, shown, listed and deleted, slashes and all', async () => {
    expect(
      await slice.send('POST', '/1.0/images/aliases', { name: 'debian/12 x', target: fingerprint.slice(0, 12), description: 'd' }),
    ).toMatchObject({
      status: 201,
      headers: { location: at('debian%2F12%20x') },
    });
    const entry = { description: 'd', target: fingerprint, name: 'debian/12 x', type: 'container' };
    for (const name of ['debian%2F12%20x', 'debian/12%20x']) expect((await slice.ask('GET', at(name))).json.metadata).toEqual(entry);
    expect((await slice.ask('GET', '/1.0/images/aliases')).json.metadata).toEqual([at('debian%2F12%20x')]);
    expect((await slice.ask('GET', '/1.0/images/aliases?recursion=1')).json.metadata).toEqual([entry]);
    expect((await slice.ask('DELETE', at('debian%2F12%20x'))).status).toBe(200);
    expect(await slice.ask('GET', at('debian%2F12%20x'))).toMatchObject({ status: 404, json: { error: 'Image alias not found' } });
    expect(slice.actions().slice(-2)).toEqual(['image-alias-created', 'image-alias-deleted']);
  });

  test.each([
    [{}, 400, 'name and target are required'],
    [{ name: 'a' }, 400, 'name and target are required'],
    [{ name: 'a', target: 'ffff' }, 404, 'Image not found'],
    [{ name: '../a', target: '0' }, 400, 'Invalid alias name "../a"'],
  ])('%j is refused', async (post, status, error) => {
    expect(await slice.send('POST', '/1.0/images/aliases', post)).toMatchObject({ status, json: { error } });
  });

  test('are changed and renamed, but not onto another', async () => {
    for (const name of ['a', 'b']) await slice.send('POST', '/1.0/images/aliases', { name, target: fingerprint });
    expect(await slice.send('POST', '/1.0/images/aliases', { name: 'a', target: fingerprint })).toMatchObject({
      status: 409,
      json: { error: 'Alias "a" already exists' },
    });
    const { headers } = await slice.ask('GET', at('a'));
    expect((await slice.send('PUT', at('a'), { target: fingerprint, description: 'new' }, { 'if-match': headers.etag ?? '' })).status).toBe(
      200,
    );
    expect((await slice.send('PATCH', at('a'), { description: 'newer' }, { 'if-match': headers.etag ?? '' })).status).toBe(412);
    expect((await slice.send('PATCH', at('a'), { description: 'newer' })).status).toBe(200);
    expect((await slice.ask('GET', at('a'))).json.metadata).toMatchObject({ description: 'newer', target: fingerprint });
    expect(await slice.send('PUT', at('a'), {})).toMatchObject({ status: 400, json: { error: 'The target field is required' } });
    expect((await slice.send('POST', at('a'), { name: 'b' })).status).toBe(409);
    expect(await slice.send('POST', at('a'), { name: 'c/d' })).toMatchObject({ status: 201, headers: { location: at('c%2Fd') } });
    expect((await slice.ask('GET', at('c/d'))).status).toBe(200);
    expect((await slice.send('POST', at('nope'), { name: 'x' })).status).toBe(404);
  });

  test('of private images are not for strangers', async () => {
    await slice.send('POST', '/1.0/images/aliases', { name: 'a', target: fingerprint });
    expect((await slice.ask('GET', at('a'), { asStranger: true })).status).toBe(404);
    await slice.send('PATCH', `/1.0/images/${fingerprint}`, { public: true });
    expect((await slice.ask('GET', at('a'), { asStranger: true })).status).toBe(200);
    expect((await slice.ask('GET', '/1.0/images/aliases', { asStranger: true })).status).toBe(403);
  });
});
