import { expect, test } from '@jest/globals';
import { configText, joinCommand, splitCommand } from './config-sections.js';

const port = ['-device', '{"driver":"pcie-root-port","id":"p0","chassis":0,"multifunction":true}'];
const words = [
  ...['-S', '-name', 'guest=v1', '-machine', 'q35,usb=off', '-global', 'ICH9-LPC.disable_s3=1'],
  ...['-chardev', 'socket,id=console,path=a,,b', ...port, '-device', '{"driver":"virtio-vga","id":"gpu","bus":"p0"}'],
];

test('options are shown as in files of QEMU, and stay as they were written while nobody changes them', () => {
  const { words: rest, sections } = splitCommand(words);
  expect(rest).toEqual(['-S', '-name', 'guest=v1']);
  expect(sections).toEqual([
    { name: 'machine', entries: { type: 'q35', usb: 'off' } },
    { name: 'global', entries: { driver: 'ICH9-LPC', property: 'disable_s3', value: '1' } },
    { name: 'chardev "console"', entries: { backend: 'socket', path: 'a,b' } },
    { name: 'device "p0"', entries: { driver: 'pcie-root-port', chassis: '0', multifunction: 'on' } },
    { name: 'device "gpu"', entries: { driver: 'virtio-vga', bus: 'p0' } },
  ]);
  expect(joinCommand({ words: rest, sections }, words)).toEqual([...words.slice(3), ...rest]);
});

test('a VM is described as in a file of QEMU', () => {
  const lines = [
    '[machine]',
    'type = "q35"',
    'usb = "off"',
    '',
    '[global]',
    'driver = "ICH9-LPC"',
    'property = "disable_s3"',
    'value = "1"',
  ];
  expect(configText(words.slice(3, 7)).trim()).toBe(lines.join('\n'));
});

test('changed and new sections are written as text, before the words that may refer to them', () => {
  const { sections } = splitCommand(words);
  const changed = sections.map((one) => (one.name === 'device "gpu"' ? { ...one, entries: { driver: 'VGA', bus: 'p0' } } : one));
  const more = { name: 'audiodev "snd0"', entries: { driver: 'none' } };
  expect(joinCommand({ words: ['-set', 'device.gpu.vgamem_mb=64'], sections: [...changed, more] }, words).slice(-6)).toEqual([
    ...['-device', 'driver=VGA,bus=p0,id=gpu', '-audiodev', 'driver=none,id=snd0', '-set', 'device.gpu.vgamem_mb=64'],
  ]);
});
