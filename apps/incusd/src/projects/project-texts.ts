import type { KeyTexts } from '@incus/api/key-text.js';

const allowed = (what: string, initially = '`block`'): readonly [string, string] => [`Whether ${what}: \`allow\` or \`block\`.`, initially];
const own = (what: string, initially: string): readonly [string, string] => [`Gives the project ${what} of its own.`, initially];

/** What each key of a project does and what holds while it is not set. Restrictions count with `restricted=true` only. */
export const PROJECT_TEXTS: KeyTexts = {
  'backups.compression_algorithm': ['Program that compresses backups.', 'that of the server'],
  'images.auto_update_cached': ['Updates images that were downloaded for an instance.', 'that of the server'],
  'images.auto_update_interval': ['Hours between two checks for newer versions of images.', 'that of the server'],
  'images.compression_algorithm': ['Program that compresses published images.', 'that of the server'],
  'images.default_architecture': ['Architecture of new instances, if the image does not name one.', 'that of the server'],
  'images.remote_cache_expiry': ['Days after which an unused downloaded image is deleted.', 'that of the server'],

  'features.images': own('images', '`true`'),
  'features.networks': own('networks', '`false`'),
  'features.networks.zones': own('network zones', '`false`'),
  'features.profiles': own('profiles', '`true`'),
  'features.storage.buckets': undefined,
  'features.storage.volumes': own('custom volumes', '`true`'),

  'limits.containers': ['Number of containers.', 'no limit'],
  'limits.cpu': ['Sum of `limits.cpu` of all instances. Each instance then needs the key.', 'no limit'],
  'limits.disk': ['Sum of the sizes of all volumes. Each volume then needs a size.', 'no limit'],
  'limits.disk.pool.*': ['The same limit for one storage pool.', 'no limit'],
  'limits.instances': ['Number of instances.', 'no limit'],
  'limits.memory': ['Sum of `limits.memory` of all instances. Each instance then needs the key.', 'no limit'],
  'limits.networks': ['Number of networks.', 'no limit'],
  'limits.processes': ['Sum of `limits.processes` of all instances. Each instance then needs the key.', 'no limit'],
  'limits.virtual-machines': undefined,

  'network.hwaddr_pattern': ['Form of the MAC addresses that the server chooses, such as `02:00:01:xx:xx:xx`.', 'that of the server'],
  restricted: ['Turns on the restrictions below.', '`false`'],
  'restricted.backups': allowed('backups can be made'),
  'restricted.cluster.groups': ['Cluster groups that instances may be put in, separated by commas.', 'all'],
  'restricted.cluster.target': allowed('the member of an instance can be chosen'),
  'restricted.containers.interception': undefined,
  'restricted.containers.lowlevel': allowed('containers may have `raw.lxc`, `raw.idmap` and other low-level keys'),
  'restricted.containers.nesting': allowed('containers may have `security.nesting`'),
  'restricted.containers.privilege': ['Minimum isolation of containers: `allow` (none), `unprivileged` or `isolated`.', '`unprivileged`'],
  'restricted.devices.disk': [
    'Which disks may be attached: all (`allow`), those of pools (`managed`) or the root disk only (`block`).',
    '`managed`',
  ],
  'restricted.devices.disk.paths': ['Folders of the host that disks may come from, separated by commas.', 'all'],
  'restricted.devices.gpu': undefined,
  'restricted.devices.infiniband': undefined,
  'restricted.devices.nic': ['Which networks may be used: all (`allow`), managed ones (`managed`) or none (`block`).', '`managed`'],
  'restricted.devices.pci': undefined,
  'restricted.devices.proxy': allowed('proxy devices may be attached'),
  'restricted.devices.unix-block': allowed('block devices of the host may be attached'),
  'restricted.devices.unix-char': allowed('character devices of the host may be attached'),
  'restricted.devices.unix-hotplug': undefined,
  'restricted.devices.usb': undefined,
  'restricted.idmap.gid': ['Groups of the host that `raw.idmap` may map, such as `1000-1010`.', 'none'],
  'restricted.idmap.uid': ['Users of the host that `raw.idmap` may map, such as `1000-1010`.', 'none'],
  'restricted.networks.access': ['Networks that may be used, separated by commas.', 'all'],
  'restricted.networks.integrations': undefined,
  'restricted.networks.subnets': undefined,
  'restricted.networks.uplinks': undefined,
  'restricted.networks.zones': ['Network zones that may be used, and in which zones may be created, separated by commas.', 'none'],
  'restricted.snapshots': allowed('snapshots can be taken'),
  'restricted.virtual-machines.lowlevel': undefined,
};
