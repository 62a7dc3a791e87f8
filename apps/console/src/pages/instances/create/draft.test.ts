import { expect, test } from '@jest/globals';
import { checkDraft, commandsOf, type Draft, EMPTY_DRAFT, overriddenBy, requestOf } from './draft.js';

const INHERITED = { disk: { type: 'disk', path: '/', pool: 'fast' }, lan: { type: 'nic', name: 'eth7', network: 'br0' } };

test("a size and a network override the profile's devices instead of adding new ones", () => {
  expect(requestOf({ ...EMPTY_DRAFT, diskSize: '20GiB', network: 'br1' }, INHERITED).devices).toEqual({
    disk: { type: 'disk', path: '/', pool: 'fast', size: '20GiB' },
    lan: { type: 'nic', name: 'eth7', network: 'br1' },
  });
});

test('what the form takes from the profiles is named, and their own network takes nothing', () => {
  const inherited = { config: { 'cloud-init.vendor-data': 'x' }, devices: { lan: { ...INHERITED.lan, 'security.acls': 'web' } } };
  expect(overriddenBy({ ...EMPTY_DRAFT, network: 'br1', sshKey: 'k' }, inherited)).toEqual([
    'security.acls of lan',
    'cloud-init.vendor-data',
  ]);
  expect(requestOf({ ...EMPTY_DRAFT, network: 'br0' }, inherited.devices).devices).toEqual({});
});

test('SSH keys stay text in the cloud-init document, and a private key is refused', () => {
  const { config } = requestOf({ ...EMPTY_DRAFT, sshKey: 'ssh-ed25519 A a: "b" #c\r\n\r\nssh-rsa B\n' }, {});
  expect(config).toEqual({ 'cloud-init.vendor-data': '#cloud-config\nssh_authorized_keys: ["ssh-ed25519 A a: \\"b\\" #c","ssh-rsa B"]\n' });
  expect(() => checkDraft({ ...EMPTY_DRAFT, sshKey: '-----BEGIN OPENSSH PRIVATE KEY-----' })).toThrow('private SSH key');
});

test('the commands for an ISO upload it to the member of the VM', () => {
  const draft: Draft = { ...EMPTY_DRAFT, name: 'win', origin: 'iso', file: { name: 'Win 11.iso' } };
  expect(commandsOf(draft, INHERITED, 'lab', 'm2')).toEqual([
    "incus storage volume import fast 'Win 11.iso' Win-11 --type=iso --project=lab --target=m2",
    `incus launch --empty win --vm --project=lab --target=m2 <<'EOF'\ndevices:\n  "installer": {"type":"disk","pool":"fast","source":"Win-11","boot.priority":"10"}\nEOF`,
  ]);
});

test('Windows gets a TPM, and its discs on a bus that its setup can read', () => {
  const draft: Draft = { ...EMPTY_DRAFT, origin: 'iso', isWindows: true, file: { name: 'w.iso' }, driversFile: { name: 'virtio-win.iso' } };
  expect(requestOf({ ...draft, network: 'bridged:vmbr0' }, INHERITED)).toMatchObject({
    config: { 'image.os': 'Windows' },
    devices: {
      installer: { source: 'w', 'io.bus': 'usb', 'boot.priority': '10' },
      drivers: { source: 'virtio-win', 'io.bus': 'usb' },
      vtpm: { type: 'tpm' },
      lan: { name: 'eth7', nictype: 'bridged', parent: 'vmbr0' },
    },
  });
});
