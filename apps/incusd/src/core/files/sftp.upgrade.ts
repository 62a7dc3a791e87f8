import { relay } from '../http/relay.js';
import type { UpgradeRoute } from '../http/upgrades.js';
import type { FileTrees } from './file-tree.js';

/**
 * A request with `Upgrade: sftp`: the tree's file server, byte for byte.
 * @param template Path in the API with the names that find the tree, such as `/1.0/instances/:name/sftp`.
 */
export function sftpRoute(template: string, trees: FileTrees): UpgradeRoute {
  const names = [...template.matchAll(/:(\w+)/g)].map(([, name = '']) => name);
  return {
    path: new RegExp(`^${template.replaceAll('.', '\\.').replaceAll(/:\w+/g, '([^/]+)')}$`),
    handle: async ({ caller, params, checkRaw, acceptRaw }) => {
      checkRaw('sftp');
      const tree = await trees.find(caller, Object.fromEntries(names.map((name, at) => [name, params[at] ?? ''])));
      const files = await tree.connect();
      await relay(acceptRaw('sftp'), files);
    },
  };
}
