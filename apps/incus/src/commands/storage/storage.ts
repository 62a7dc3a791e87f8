import { path } from '@incus/client/incus-client.js';
import { group } from '../../cli/command.js';
import { createVerb } from '../objects/create.js';
import type { ObjectKind } from '../objects/kind.js';
import { deleteVerb, editVerb, getVerb, setVerb, unsetVerb } from '../objects/verbs.js';
import { bucket } from './bucket.js';
import { info, list, show } from './pool.js';
import { volume } from './volume.js';
import { empty } from './empty.js';

const KIND: ObjectKind = {
  noun: 'pool',
  propertyNoun: 'storage',
  longNoun: 'storage pool',
  usage: '[<remote>:]<pool>',
  words: 1,
  shape: 'StoragePool',
  putShape: 'StoragePoolPut',
  url: ([name]) => path`/1.0/storage-pools/${name!}`,
  targets: ['get', 'set', 'unset'],
};

const create = createVerb(KIND, {
  title: 'Storage pool',
  usage: '[<remote>:]<pool> <driver> [key=value...]',
  short: 'Create storage pools',
  example: `incus storage create s1 dir
    Create a storage pool called s1 of type dir

incus storage create s1 btrfs --member-config one:source=/dev/sdb --member-config two:source=/dev/sdc
    Create a storage pool on all members of a cluster, each with its own disk

incus storage create s1 dir < config.yaml
    Create a storage pool using the content of config.yaml.`,
  descriptionHelp: 'Storage pool description',
  words: 2,
  url: () => '/1.0/storage-pools',
  fields: (args) => ({ driver: args[1]! }),
  target: true,
  memberConfig: true,
  complaint: (arg) => `Bad key=value pair: [${arg}]`,
  misplaced: (args) => args[1]!.includes('='),
});

const edit = editVerb(KIND, {
  example: `incus storage edit [<remote>:]<pool> < pool.yaml
    Take the configuration from a file.`,
  header: `### The storage pool as YAML. Lines that start with # are ignored.
###
### A storage pool has configuration items, for example:
### name: default
### driver: zfs
### used_by: []
### config:
###   size: "61203283968"
###   source: default
###   zfs.pool_name: default`,
});

export const storage = group({
  name: 'storage',
  short: 'Manage storage pools and volumes',
  commands: [
    bucket,
    create,
    deleteVerb(KIND, { title: 'Storage pool', several: 'continue' }),
    edit,
    empty,
    getVerb(KIND),
    info,
    list,
    setVerb(KIND, 'storage'),
    show,
    unsetVerb(KIND),
    volume,
  ],
});
