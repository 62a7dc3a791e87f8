import type { Duplex } from 'node:stream';
import { finished, pipeline } from 'node:stream/promises';
import { lendInput } from '@incus/drivers/instance/lent-input.js';
import { relay } from '../http/relay.js';
import type { UpgradeRoute } from '../http/upgrades.js';
import type { FileTrees } from './file-tree.js';

/**
 * A request with `Upgrade: sftp`: the tree's file server, byte for byte. With `x-path`, a client names the paths that it will use.
 * @param template Path in the API with the names that find the tree, such as `/1.0/instances/:name/sftp`.
 */
export function sftpRoute(template: string, trees: FileTrees): UpgradeRoute {
  const names = [...template.matchAll(/:(\w+)/g)].map(([, name = '']) => name);
  return {
    path: new RegExp(`^${template.replaceAll('.', '\\.').replaceAll(/:\w+/g, '([^/]+)')}$`),
    handle: async ({ caller, params, query, checkRaw, acceptRaw, unread }) => {
      checkRaw('sftp');
      const tree = await trees.find(caller, Object.fromEntries(names.map((name, at) => [name, params[at] ?? ''])));
      for (const path of query.getAll('x-path')) tree.requireServed?.(path);
      // Copying an upload through the daemon costs more than writing it.
      const direct = unread && tree.connectFor && (await lendInput(unread, tree.connectFor));
      const files = direct?.helper ?? (await tree.connect());
      await (direct?.isTaken ? relayAnswers : relay)(acceptRaw('sftp'), files);
    },
  };
}

/** The server reads from the client itself, and only its answers pass the daemon. */
async function relayAnswers(client: Duplex, files: Duplex): Promise<void> {
  // The client sees a failure as the end of its stream.
  await Promise.race([pipeline(files, client), finished(client, { readable: false })]).catch(() => undefined);
  client.destroy();
  files.destroy();
}
