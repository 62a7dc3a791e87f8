import { writeFileSync } from 'node:fs';
import { test } from '@jest/globals';
import { Matrix } from '../fixtures/reachability/matrix.js';
import { outputOf } from './command.js';
import { NEIGHBOUR_ADDRESS, SERVER_ADDRESS } from './recipes.mjs';
import { scenario } from './scenario.js';

scenario('the table of the security page', { from: 'initialized' }, (server) => {
  const matrix = new Matrix({
    seconds: 45,
    members: () => ({ none: { shell: (script) => server.ok(script), address: SERVER_ADDRESS } }),
    neighbour: async (script) => outputOf(script, await server.lan(script)),
    neighbourAddress: NEIGHBOUR_ADDRESS,
    async bring(name, content) {
      writeFileSync(server.emulator.path(name), content);
      const [path = ''] = await server.bring(server.emulator.path(name));
      return path;
    },
  });

  test('holds on a new server, and after a reboot', async () => {
    try {
      await matrix.build();
      await matrix.expectTable();
      await server.reboot();
      await server.ok('incus admin waitready');
      await matrix.startServices();
      await matrix.expectTable();
    } finally {
      await matrix.stopServices();
    }
  });
});
