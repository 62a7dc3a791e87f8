import type { KeyTexts } from '@incus/api/values/key-text.js';

const allowed = (what: string, initially = '`block`'): readonly [string, string] => [`Whether ${what}: \`allow\` or \`block\`.`, initially];
const own = (what: string, initially: string): readonly [string, string] => [`Gives the project its own ${what}.`, initially];

/** What each key of a project does and what holds while it is not set. Restrictions count with `restricted=true` only. */
export const PROJECT_TEXTS: KeyTexts = {
  'backups.compression_algorithm': ['Program that compresses backups.', 'that of the server'],
  'images.auto_update_cached': ['Updates images that were downloaded for an instance.', 'that of the server'],
  'images.auto_update_interval': ['Hours between two checks for newer versions of images.', 'that of the server'],
  'images.compression_algorithm': ['Program that compresses published images.', 'that of the server'],
  'images.default_architecture': ['Architecture of new instances, if the image does not name one.', 'that of the server'],
  'run.ready': ['Running instances that each server keeps ready for `incus run`, as `IMAGE=COUNT`, separated by commas.', 'none'],
  'lifetime.action': ['What happens to new instances at their deadline, unless they say: `stop` or `delete`.', '`delete`'],
  'lifetime.default': ['Lifetime of new instances that have no `lifetime.duration`, such as `2h`.', 'that of `lifetime.max`'],
  'lifetime.max': ['Longest lifetime of new instances, with all extensions.', 'no limit'],
  'images.remote_cache_expiry': ['Days after which an unused downloaded image is deleted.', 'that of the server'],

  'egress.allow': [
    'The only [names, addresses and `@instances` that its instances may connect to](../networks/egress.md#projects), or `none`. Their own lists can only narrow it.',
    'no limit',
  ],
  'features.images': own('images', '`true`'),
  'features.networks': own('networks', '`false`'),
  'features.networks.zones': own('network zones', '`false`'),
  'features.profiles': own('profiles', '`true`'),
  'features.storage.buckets': own('storage buckets', '`true`'),
  'features.storage.volumes': own('custom volumes', '`true`'),

  'limits.containers': ['Number of containers.', 'no limit'],
  'limits.cpu': ['Sum of `limits.cpu` of all instances. Each instance then needs the key.', 'no limit'],
  'limits.disk': ['Sum of the sizes of all volumes, images, exports and running uploads. Each volume then needs a size.', 'no limit'],
  'limits.database': [
    'Size of the configuration of all objects and snapshots in the database.',
    'no limit; restricted: 8MiB, and 512KiB for each instance',
  ],
  'limits.disk.pool.*': ['The same limit for one storage pool.', 'no limit'],
  'limits.instances': ['Number of instances.', 'no limit'],
  'limits.memory': ['Sum of `limits.memory` of all instances. Each instance then needs the key.', 'no limit'],
  'limits.networks': ['Number of networks.', 'no limit'],
  'limits.processes': ['Sum of `limits.processes` of all instances. Each instance then needs the key.', 'no limit'],
  'limits.ports': ['Number of host ports that the `proxy` devices of its instances listen on.', 'no limit'],
  'limits.routes': ['Number of routes of its instances. A shared route counts for each instance.', 'no limit'],
  'limits.snapshots': ['Number of snapshots of instances and custom volumes.', 'no limit'],
  'limits.virtual-machines': ['Number of VMs.', 'no limit'],

  'network.hwaddr_pattern': ['Pattern of generated MAC addresses, such as `02:00:01:xx:xx:xx`.', 'that of the server'],
  restricted: ['Turns on the restrictions below.', '`false`'],
  'restricted.backups': allowed('backups can be made'),
  'restricted.cluster.groups': ['Cluster groups that instances, custom volumes and buckets may be put in, separated by commas.', 'all'],
  'restricted.cluster.target': allowed('the member of an instance or a bucket can be chosen'),
  'restricted.containers.interception': [
    'Whether containers may have the safer `security.syscalls.intercept.*` keys: `allow` or `block`. As in Incus, `full` blocks them too.',
    '`block`',
  ],
  'restricted.containers.lowlevel': allowed('containers may have `raw.lxc`, `raw.idmap` and other low-level keys'),
  'restricted.containers.nesting': allowed('containers may have `security.nesting`'),
  'restricted.containers.privilege': ['Minimum isolation of containers: `allow` (none), `unprivileged` or `isolated`.', '`unprivileged`'],
  'restricted.devices.disk': [
    'Which disks may be attached: all (`allow`), those of pools (`managed`) or the root disk only (`block`).',
    '`managed`',
  ],
  'restricted.devices.disk.paths': ['Host directories that disks may come from, separated by commas.', 'all'],
  'restricted.devices.gpu': allowed('GPUs may be passed through'),
  'restricted.devices.infiniband': allowed('InfiniBand devices may be attached'),
  'restricted.devices.nic': ['Which networks may be used: all (`allow`), managed ones (`managed`) or none (`block`).', '`managed`'],
  'restricted.devices.pci': allowed('PCI devices may be passed through'),
  'restricted.devices.proxy': [
    'Which proxy devices may be attached: none (`block`), those from a port of the host to a port of a container, without NAT (`ports`), or all (`allow`), which is as good as root.',
    '`block`',
  ],
  'restricted.devices.unix-block': allowed('block devices of the host may be attached'),
  'restricted.devices.unix-char': allowed('character devices of the host may be attached'),
  'restricted.devices.unix-hotplug': allowed('`unix-hotplug` devices may be attached'),
  'restricted.devices.usb': allowed('USB devices may be passed through'),
  'restricted.idmap.gid': ['Host GIDs that `raw.idmap` may map, such as `1000-1010`.', 'none'],
  'restricted.idmap.uid': ['Host UIDs that `raw.idmap` may map, such as `1000-1010`.', 'none'],
  'restricted.ingress.domains': [
    'Domains in which it may have [routes](../networks/routes.md#projects), and other projects may not, separated by commas.',
    'none',
  ],
  'restricted.images.servers': [
    'Host names of the servers that images may be downloaded from or pushed to, separated by commas. Redirects, token servers and CDNs count too. `*.example.com` stands for all hosts below that domain.',
    'all',
  ],
  'restricted.networks.access': ['Networks that may be used, separated by commas.', "all, except those of other projects' stacks"],
  'restricted.networks.mesh.listeners': [
    "Subnets in which forwards and load balancers of the project's mesh networks may listen, separated by commas. Without one it cannot create any.",
  ],
  'restricted.networks.mesh.subnets': [
    "Subnets from which the project's own mesh networks get their addresses, separated by commas. Without one it cannot create any.",
  ],
  'restricted.networks.reach': [
    'Addresses and subnets of the host, the LAN or other projects that its [guests and downloads may reach](../networks/closed-projects.md), each with an optional `:PORT`, separated by commas; or `all`.',
    'none',
  ],
  'restricted.networks.spoofing': ['`allow` lets its guests send from MAC and IP addresses other than their own.', '`block`'],
  'restricted.networks.integrations': ['Network integrations that may be used, separated by commas.', 'all'],
  'restricted.networks.subnets': [
    'Subnets as `NETWORK:CIDR`, separated by commas. The routes of NICs on a bridge must lie in them. So must, under the name of the uplink, the external addresses of OVN networks and the routes of NICs on a shared OVN network.',
    'none',
  ],
  'restricted.networks.uplinks': ['Networks that OVN networks may use as their uplink, separated by commas.', 'none'],
  'restricted.networks.zones': ['Network zones that may be used, and in which zones may be created, separated by commas.', 'none'],
  'restricted.snapshots': allowed('snapshots can be taken, or arrive with an instance or volume'),
  'restricted.backups.repositories': ['Backup repositories that may be used, separated by commas.', 'none'],
  'restricted.storage-pools.access': ['Storage pools that may be used, separated by commas. The project does not see others.', 'all'],
  'restricted.virtual-machines.lowlevel': allowed('VMs may have `raw.qemu` and other low-level keys'),
  'restricted.virtual-machines.nesting': ['With `block`, each VM needs `security.nesting=false`.', '`allow`'],
};
