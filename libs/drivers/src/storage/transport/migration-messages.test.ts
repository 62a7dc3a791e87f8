import { describe, expect, test } from '@jest/globals';
import {
  CRIU_NONE,
  decodeControl,
  decodeHeader,
  encodeControl,
  encodeHeader,
  isFailureReport,
  matchTypes,
  type MigrationHeader,
  typesInHeader,
} from './migration-messages.js';
import { encodeMessage } from './migration-protobuf.js';
import { diskType, rsyncType, type TransferType } from './volume-transfer.js';

const RSYNC = { method: 'rsync', features: ['xattrs', 'delete', 'compress', 'bidirectional'] } as const;
const BTRFS = { method: 'btrfs', features: ['migration_header', 'header_subvolumes', 'header_subvolume_uuids'] } as const;

const header: MigrationHeader = {
  ...typesInHeader([BTRFS, RSYNC]),
  criu: CRIU_NONE,
  isShifted: false,
  snapshotNames: ['a', 'ü'],
  snapshots: [
    {
      name: 'a',
      config: { 'user.x': 'y', 'limits.memory': '' },
      profiles: ['default'],
      ephemeral: true,
      devices: { root: { type: 'disk', path: '/' }, none: {} },
      architecture: 2,
      stateful: false,
      createdAtS: 1_700_000_000,
      lastUsedAtS: -62_135_596_800,
      expiresAtS: 0,
    },
  ],
  predump: false,
  refresh: true,
  volumeSize: 5_000_000_000,
  indexHeaderVersion: 1,
};

describe('messages of a migration', () => {
  test('are decoded as they were encoded', () => {
    expect(decodeHeader(encodeHeader(header))).toEqual(header);
    expect(decodeControl(encodeControl({ success: false, message: 'no' }))).toEqual({ success: false, message: 'no' });
  });

  test('have the bytes that protoc writes', () => {
    // As protoc encodes { fs: RSYNC, rsyncFeatures: { xattrs, delete, compress, bidirectional }, indexHeaderVersion: 1 }.
    const bytes = Buffer.from('080042080801100118012001' + '6801', 'hex');
    expect(decodeHeader(bytes)).toMatchObject({ fs: 0, rsyncFeatures: RSYNC.features, indexHeaderVersion: 1, snapshots: [] });
    expect(encodeHeader(decodeHeader(bytes))).toEqual(bytes);
  });

  test('keep the field numbers and types that released servers use', () => {
    const released =
      '080110022201612202c3bc2a6e0a0161120b0a06757365722e7812017912110a0d6c696d6974732e6d656d6f727912001a0764656661756c7420012a' +
      '1f0a04726f6f74120c0a047479706512046469736b12090a047061746812012f2a060a046e6f6e65300238004080e2cfaa06488092b8c398feffffff' +
      '015000380042080801100118012001480152060800100018015880e497d01262060801100118016801c03e01ca3e027b7d';
    const full = { ...header, zfsFeatures: ['header_zvols'], hasHoles: true, liveHardware: '{}' };
    expect(encodeHeader(full).toString('hex')).toBe(released);
    expect(decodeHeader(Buffer.from(released, 'hex'))).toEqual(full);
  });

  test('may have an ID map and unknown fields', () => {
    expect(decodeHeader(Buffer.from('0800' + '1a020801' + '72020a00', 'hex'))).toMatchObject({ fs: 0, isShifted: true });
  });

  test('with a truncated string are refused', () => {
    expect(() => decodeControl(encodeControl({ success: false, message: 'words' }).subarray(0, -1))).toThrow('malformed');
  });

  test('that are malformed or truncated are refused as invalid', () => {
    const whole = encodeHeader(header);
    for (const bytes of [Buffer.alloc(0), Buffer.from('ff'.repeat(40), 'hex'), Buffer.from('0a', 'hex'), Buffer.from([0x0b])])
      expect(() => decodeHeader(bytes)).toThrow(/migration/);
    for (let length = 1; length < whole.length; length++) {
      try {
        decodeHeader(whole.subarray(0, length));
      } catch (error) {
        expect(error).toMatchObject({ kind: 'invalid' });
      }
    }
  });
});

/** With the files beside the disk sent as the first rsyncs did: a stock server knows no other way. */
const PLAIN_DISK = { method: 'disk', features: [] } as const;

describe('types', () => {
  test('are negotiated in our order, with the features of both sides', () => {
    const offer = decodeHeader(encodeHeader({ ...header, refresh: false }));
    expect(matchTypes(offer, [BTRFS, RSYNC])).toEqual([BTRFS, RSYNC]);
    expect(matchTypes(offer, [{ ...RSYNC, features: ['xattrs', 'delete', 'bidirectional'] }])).toEqual([
      { method: 'rsync', features: ['xattrs', 'delete', 'bidirectional'] },
    ]);
    expect(matchTypes({ ...offer, fs: 2, btrfsFeatures: undefined }, [BTRFS, RSYNC])).toEqual([RSYNC]);
    const disk = { ...RSYNC, method: 'disk' } as const;
    expect(() => matchTypes({ ...offer, fs: 4 }, [RSYNC])).toThrow('No matching migration types');
    expect(() => matchTypes({ ...offer, fs: 0 }, [disk])).toThrow('No matching migration types');
    expect([matchTypes({ ...offer, fs: 4 }, [disk]), matchTypes(offer, [disk])]).toEqual([[PLAIN_DISK], [PLAIN_DISK]]);
    expect(matchTypes({ ...offer, fs: 4, hasHoles: true }, [diskType(RSYNC)])).toEqual([diskType(RSYNC)]);
  });

  test('have checksums only if both sides announce them', () => {
    const own = rsyncType({ config: {} });
    const offerOf = (type: TransferType): MigrationHeader => decodeHeader(encodeHeader({ ...header, ...typesInHeader([type]) }));
    expect([matchTypes(offerOf(own), [own]), matchTypes(offerOf(RSYNC), [own]), matchTypes(offerOf(own), [RSYNC])]).toEqual([
      [own],
      [RSYNC],
      [RSYNC],
    ]);
  });

  test('of streams are not used for a refresh without snapshot IDs', () => {
    expect(matchTypes({ ...header, btrfsFeatures: ['migration_header'] }, [BTRFS, RSYNC])).toEqual([RSYNC]);
  });
});

test('a control message with an error is told apart from a header', () => {
  expect(isFailureReport(encodeControl({ success: false, message: 'The source failed' }))).toBe(true);
  expect(isFailureReport(encodeMessage('Header', { fs: 0, criu: 0, idmap: [], snapshotNames: ['s'], snapshots: [] }))).toBe(false);
});
