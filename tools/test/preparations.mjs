/** What suites need from the host, and what each step adds to it. prepare.mjs carries the steps out. */
import { BUILD_PACKAGES, CEPH_PACKAGES, RUN_PACKAGES, TEST_PACKAGES, VIRTUAL_MACHINE_PACKAGES } from '../debian.mjs';

/**
 * @typedef {object} Preparation
 * @property {string} name
 * @property {string[]} needs Other preparations, or the build.
 * @property {string[]} [installs] Debian packages.
 * @property {boolean} [asQuickstart] The quickstart does the same. Every other step is announced first.
 */

/** @type {Preparation[]} */
export const PREPARATIONS = [
  { name: 'compilers', needs: [], installs: BUILD_PACKAGES, asQuickstart: true },
  { name: 'npm packages', needs: ['compilers'], asQuickstart: true },
  { name: 'container packages', needs: ['compilers'], installs: RUN_PACKAGES, asQuickstart: true },
  { name: 'restic', needs: ['container packages'], asQuickstart: true },

  { name: 'test packages', needs: ['container packages'], installs: [...VIRTUAL_MACHINE_PACKAGES, ...TEST_PACKAGES, ...CEPH_PACKAGES] },
  { name: 'stock programs', needs: ['test packages'] },
  { name: 'S3 server', needs: ['test packages'] },
  { name: 'container image', needs: ['test packages'] },
  { name: 'VM image', needs: ['stock programs'] },
  { name: 'Debian hosts', needs: ['container image', 'npm packages'] },
  { name: 'packaged Node', needs: ['npm packages', 'restic', 'build'] },
  { name: 'previous release', needs: ['test packages', 'npm packages', 'build'] },
  { name: 'released packages', needs: ['previous release', 'packaged Node'] },

  { name: 'Debian 13 host', needs: ['Debian hosts'] },
  { name: 'build hosts', needs: ['Debian 13 host'] },
  { name: 'stock daemon 7.0', needs: ['stock programs'] },
  { name: 'backup servers', needs: ['test packages'] },
  { name: 'newer lego', needs: ['test packages'] },
  { name: 'CRIU', needs: ['container packages'] },
  { name: 'stack servers', needs: ['test packages'] },
  { name: 'web servers', needs: ['test packages'] },
  { name: 'HAProxy 3', needs: ['test packages'] },
  { name: 'other QEMUs', needs: ['VM image'], installs: ['qemu-system-arm', 'qemu-efi-aarch64'] },
  { name: 'Debian VM image', needs: ['container image', 'other QEMUs', 'build'] },
  { name: 'Docker image', needs: ['container image'] },
  { name: 'git and npm image', needs: ['container image'] },
  { name: 'emulated hosts', needs: ['container image'] },
  { name: 'real host', needs: ['test packages'], installs: ['mmdebstrap', 'e2fsprogs'] },
  { name: 'Windows client', needs: ['npm packages', 'build'] },
  { name: 'Ansible', needs: ['test packages'] },
  { name: 'benchmark packages', needs: ['test packages'], installs: ['iperf3', 'strace'] },
];
