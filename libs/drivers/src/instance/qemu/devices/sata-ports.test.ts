import { expect, test } from '@jest/globals';
import type { DiskSpec } from '../../spec/disk.js';
import { SataPorts } from './sata-ports.js';

test.each([1, 6, 7, 15, 54])('a guest that scans the PCI bus finds %i SATA disks in their order', (length) => {
  const disks = Array.from({ length }, (_, index) => ({ device: `disk${index}`, bus: 'sata' }) as DiskSpec);
  const ports = new SataPorts(disks, 'x86_64', undefined);
  const controllers = [{ id: 'ide', addr: '1f.2' }, ...ports.controllers] as { id: string; addr: string }[];
  const scanned = controllers
    .toSorted((a, b) => a.addr.localeCompare(b.addr))
    .flatMap(({ id }) => [0, 1, 2, 3, 4, 5].map((port) => ({ bus: `${id}.${port}` })));
  expect(disks.map((disk) => ports.placeOf(disk))).toEqual(scanned.slice(0, length));
});
