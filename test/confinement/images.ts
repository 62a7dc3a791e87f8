/** The images of the rows' containers. Process 1 is the script `/witness/init`, which the test provides. */
import { readFileSync } from 'node:fs';
import { machine } from 'node:os';
import { archive, type HandMadeEntry } from '../fixtures/images/hand-made-tar.js';

export type ImageName = 'system' | 'application';

export const INIT_COMMAND = ['/bin/sh', '/witness/init'];
/** The daemon writes this file from a template when it creates or copies a container. */
export const TEMPLATED_FILE = '/templated/name';

const DIRECTORIES = 'bin dev etc mnt proc root run sbin sys templated witness';

/** The shell of the static BusyBox finds its other programs without links. */
function rootfs(): HandMadeEntry[] {
  const entries: HandMadeEntry[] = [
    ...['', ...DIRECTORIES.split(' ')].map((name) => ({ name, type: '5' })),
    { name: 'tmp', type: '5', mode: 0o1777 },
    { name: 'bin/busybox', mode: 0o755, data: readFileSync('/bin/busybox') },
    { name: 'bin/sh', type: '2', link: 'busybox' },
    { name: 'sbin/init', mode: 0o755, data: `#!/bin/sh\nexec ${INIT_COMMAND.join(' ')}\n` },
    { name: 'etc/passwd', data: 'root:x:0:0::/root:/bin/sh\nweb:x:1000:1000::/tmp:/bin/sh\n' },
    { name: 'etc/group', data: 'root:x:0:\nweb:x:1000:\n' },
  ];
  return entries.map((entry) => ({ ...entry, name: `rootfs/${entry.name}` }));
}

/** A unified tarball. Incus takes an image with a runtime configuration for that of an application container. */
export function imageArchive(name: ImageName): Buffer {
  const templates = { [TEMPLATED_FILE]: { when: ['create', 'copy'], template: 'name.tpl' } };
  const metadata = { architecture: machine(), creation_date: 1_700_000_000, properties: { name }, templates };
  const command = { args: INIT_COMMAND, cwd: '/', env: ['PATH=/bin'], user: { uid: 0, gid: 0 } };
  const mounts = [
    { destination: '/proc', type: 'proc', source: 'proc' },
    { destination: '/dev/shm', type: 'tmpfs', source: 'shm', options: ['nosuid', 'noexec', 'nodev', 'mode=1777'] },
  ];
  const runtime = { ociVersion: '1.0.0', process: command, root: { path: 'rootfs' }, mounts, linux: {} };
  return archive(
    { name: 'metadata.yaml', data: JSON.stringify(metadata) },
    ...(name === 'application' ? [{ name: 'config.json', data: JSON.stringify(runtime) }] : []),
    { name: 'templates', type: '5' },
    { name: 'templates/name.tpl', data: '{{ instance.name }}\n' },
    ...rootfs(),
  );
}
