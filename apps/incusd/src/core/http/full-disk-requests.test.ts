import { expect, test } from '@jest/globals';
import { treatmentOf } from './full-disk-requests.js';

test.each([
  ['GET /1.0/instances/c1?project=p', undefined, 'reads'],
  ['GET /1.0/instances/c1/sftp', undefined, 'reads'],
  ['GET /1.0/storage-pools/p/volumes/custom/v/snapshots', undefined, 'reads'],
  ['POST /1.0/instances/c1/exec', undefined, 'reads'],
  ['DELETE /1.0/instances/c1/files?path=/big', undefined, 'reads'],
  ['PUT /1.0/instances/c1/state', { action: 'stop' }, 'stops'],
  ['PUT /1.0/instances', { state: { action: 'stop' } }, 'stops'],
  ['DELETE /1.0/instances/c1/snapshots/s', undefined, 'frees'],
  ['DELETE /1.0/images/abc', undefined, 'frees'],
  ['POST /1.0/instances/c1', undefined, 'frees'],
  ['POST /1.0/cluster/members/m3/state', undefined, 'frees'],
  ['GET /1.0/projects', undefined, undefined],
  ['PUT /1.0/instances/c1/state', { action: 'start' }, undefined],
  ['PUT /1.0/instances', { state: null }, undefined],
  ['POST /1.0/instances', undefined, undefined],
  ['POST /1.0/instances/c1/snapshots', undefined, undefined],
])('on a full member %s with %j is served as %s', (request, body, treatment) => {
  const [method, url] = request.split(' ');
  expect(treatmentOf({ method, url, body }, true)).toBe(treatment);
});

test('a single server answers every read from its replica', () => {
  expect(treatmentOf({ method: 'GET', url: '/1.0/projects' }, false)).toBe('reads');
});
