import { isBool, optional } from '@incus/api/values/value-checks.js';
import type { DriverOptions, StorageDriverDefinition } from '../driver.js';
import { TreeDriver } from '../tree-driver/tree.driver.js';
import { DirBackEnd } from './dir-back-end.js';
import { isShared, SHARED_KEY } from './shared-directory.js';
import type { SpareOptions } from './spare-clones.js';
import { admin } from '@incus/api/values/key-rules.js';
import { idleMs } from '../../host/usage/idle-time.js';

/** Enough for the images that a small fleet launches in turn. The pause keeps copying out of a burst of launches. */
const SPARES: SpareOptions = { countMax: 4, quietMs: 250, idleMs };

/** Pools that are plain directories, on any file system. */
export const DIR: StorageDriverDefinition = {
  name: 'dir',
  remote: false,
  guide: {
    label: 'Directory',
    summary: 'It works everywhere, but snapshots are full copies, and sizes are not enforced.',
    rank: 30,
    sources: [
      {
        name: 'directory',
        label: 'A directory',
        fields: [{ key: 'source', label: 'Source', type: 'text', placeholder: 'A new directory', hint: 'An empty directory.' }],
      },
    ],
    deletion: 'Its directory is emptied. One that you chose as its source stays.',
  },
  poolKeys: {
    rules: { [SHARED_KEY]: admin(optional(isBool)) },
    texts: {
      [SHARED_KEY]: ['Declares that all members of the cluster share the directory, as on CephFS.', '`false`'],
      'source.wipe': undefined,
    },
  },
  volumeKeys: { rules: {}, texts: {} },
  capabilities: (config) => ({
    shared: isShared(config),
    copiesSnapshots: true,
    copiesFiles: true,
    ignoresSizes: true,
    cachesImages: true,
    listsImages: false,
  }),
  sharedKey: SHARED_KEY,
  load: (options) => Promise.resolve(dirDriver(options)),
};

export const dirDriver = ({ spares = SPARES, ...options }: DriverOptions & { readonly spares?: SpareOptions }): TreeDriver =>
  new TreeDriver(DIR, new DirBackEnd(options, spares), options);
