import { expect, test } from '@jest/globals';
import { checkDeviceHostAccess, checkVolumeHostAccess } from './project-host-access.js';

test("a restricted project may use only the pool's options for mkfs", () => {
  const project = { name: 'p', config: { restricted: 'true' } };
  const poolConfig = () => ({ 'volume.block.create_options': '-I 512' });
  const volume = (options: string) => () => checkVolumeHostAccess(project, { 'block.create_options': options }, {}, poolConfig);
  expect(volume('-I 512')).not.toThrow();
  expect(volume('-I 256')).toThrow("may use only the pool's volume.block.create_options");
  const devices = { root: { type: 'disk', path: '/', pool: 'pool', 'initial.block.create_options': '-I 256' } };
  expect(() =>
    checkDeviceHostAccess(project, { kind: 'container', name: 'c', devices }, {}, { poolConfig, routedOn: () => undefined }),
  ).toThrow("may use only the pool's volume.block.create_options");
});
