import { execFileSync } from 'node:child_process';
import { createHash } from 'node:crypto';
import { copyFileSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { networkedBusyboxImage } from '../fixtures/images/images.js';
import type { VmFiles } from '../fixtures/machine.js';
import { savedImage, script } from '../fixtures/saved-images.js';

/** Adds the programs that pages run in containers to the BusyBox tree, runs `/etc/rc.local` as Debian does, and packs it as a split image. */
const PACK = `
for program in /bin/bash /usr/bin/curl; do cp --parents -L $program $(ldd $program | grep -o '/[^ ]*') tree/rootfs; done
echo '[ ! -x /etc/rc.local ] || /etc/rc.local' >>tree/rootfs/etc/rc
tar -C tree -cJf metadata.tar.xz metadata.yaml templates
mksquashfs tree/rootfs rootfs.squashfs -quiet -no-progress -comp lz4`;
const APP = 'echo Kuma >/app/data/index.html; exec httpd -f -p 3001 -h /app/data';

/**
 * Fills a directory with a simplestreams tree that stands in for `images:`. `debian/12` is BusyBox there, as container and as VM.
 * The directory also has `image.tar.xz`, a unified image, and `app.tar`, a Docker image that stands in for Uptime Kuma.
 */
export async function writeImageServer(dir: string, machine: VmFiles): Promise<void> {
  await networkedBusyboxImage(dir);
  execFileSync('sh', ['-ec', PACK], { cwd: dir });
  writeFileSync(join(dir, 'app.tar'), savedImage('louislam/uptime-kuma:2', { Cmd: ['/serve'] }, [script('serve', APP)]));
  copyFileSync(machine.rootfs, join(dir, 'disk.qcow2'));
  const hash = (...paths: readonly string[]): string =>
    paths.reduce((sum, path) => sum.update(readFileSync(join(dir, path))), createHash('sha256')).digest('hex');
  const item = (ftype: string, path: string): object => ({ ftype, path, sha256: hash(path), size: readFileSync(join(dir, path)).length });
  const items = {
    metadata: {
      ...item('incus.tar.xz', 'metadata.tar.xz'),
      combined_squashfs_sha256: hash('metadata.tar.xz', 'rootfs.squashfs'),
      'combined_disk-kvm-img_sha256': hash('metadata.tar.xz', 'disk.qcow2'),
    },
    container: item('squashfs', 'rootfs.squashfs'),
    vm: item('disk-kvm.img', 'disk.qcow2'),
  };
  const about = {
    aliases: 'debian/12,debian/12/cloud',
    arch: 'amd64',
    os: 'Debian',
    release: '12',
    release_title: '12',
    variant: 'default',
  };
  const products = { debian: { ...about, versions: { '20240101_00:00': { items } } } };
  const index = { images: { datatype: 'image-downloads', path: 'streams/v1/images.json', products: Object.keys(products) } };
  mkdirSync(join(dir, 'streams/v1'), { recursive: true });
  writeFileSync(join(dir, 'streams/v1/index.json'), JSON.stringify({ format: 'index:1.0', index }));
  writeFileSync(join(dir, 'streams/v1/images.json'), JSON.stringify({ format: 'products:1.0', products }));
}
