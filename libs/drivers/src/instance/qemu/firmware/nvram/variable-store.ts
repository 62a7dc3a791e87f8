/**
 * The variable store of EDK II: a firmware volume header, a store header, then a log of variables up to erased flash.
 * The guest can write any byte of it, so every size is checked before it is used.
 */
import { VENDOR_GUIDS } from '@incus/api/instances/uefi-guids.js';
import { type Fault, invalid } from '@incus/base/fault.js';
import { guidBytes, readGuid, variableKey } from '../../../capabilities/nvram.js';
import type { UefiVariable } from '../../../spec/uefi-variable.js';

/** Offsets of fields in the three headers, and the headers' sizes. */
const VOLUME = { guid: 16, signature: 40, headerLength: 48, size: 56 };
const STORE = { length: 16, status: 20, size: 28 };
const VARIABLE = { state: 2, attributes: 4, count: 8, time: 16, keyIndex: 32, nameLength: 36, valueLength: 40, guid: 44, size: 60 };

const NV_DATA_VOLUME = 'fff12b8d-7696-4c8b-a985-2747075b4f50';
const FORMATTED_AND_HEALTHY = 0xfe5a;
const START_MARK = 0x55aa;
const ERASED = 0xff;
const ERASED_WORD = 0xffff_ffff;
const ADDED = 0x3f;
/** The firmware began to replace the variable: this copy counts until a newer one is complete. */
const IN_TRANSITION = 0x3e;

/** Four times the store of OVMF's largest build. */
const STORE_BYTES_MAX = 1024 * 1024;

const aligned = (offset: number): number => Math.ceil(offset / 4) * 4;

export const damaged = (reason: string): Fault =>
  invalid(`Cannot read the NVRAM: ${reason}. "incus low-level repair INSTANCE rebuild-nvram" resets it`);

/** The part of the flash image that holds variables; not a copy. */
function variableArea(flash: Buffer): Buffer {
  if (flash.length < VOLUME.size) throw damaged('the file is too short');
  if (flash.subarray(0, VOLUME.size).every((byte) => byte === flash[0]))
    throw invalid('The firmware has not formatted the NVRAM yet. Start the instance once');
  if (readGuid(flash, VOLUME.guid) !== NV_DATA_VOLUME || flash.toString('latin1', VOLUME.signature, VOLUME.signature + 4) !== '_FVH')
    throw damaged('it has no firmware volume');
  const store = flash.subarray(flash.readUInt16LE(VOLUME.headerLength));
  if (store.length < STORE.size || readGuid(store, 0) !== VENDOR_GUIDS.EFI_AUTHENTICATED_VARIABLE_GUID)
    throw damaged('it has no store of authenticated variables');
  if (store.readUInt16LE(STORE.status) !== FORMATTED_AND_HEALTHY) throw damaged('its store is not marked as healthy');
  const length = store.readUInt32LE(STORE.length);
  if (length < STORE.size || length % 4 !== 0 || length > Math.min(store.length, STORE_BYTES_MAX))
    throw damaged('its store has an invalid size');
  return store.subarray(STORE.size, length);
}

/** A header that a power cut left incomplete has no name and no value. */
function recordLength(record: Buffer): number {
  const words = [VARIABLE.attributes, VARIABLE.nameLength, VARIABLE.valueLength].map((at) => record.readUInt32LE(at));
  if (record[VARIABLE.state] === ERASED || words.includes(ERASED_WORD)) return VARIABLE.size;
  return VARIABLE.size + record.readUInt32LE(VARIABLE.nameLength) + record.readUInt32LE(VARIABLE.valueLength);
}

function parseRecord(record: Buffer): UefiVariable {
  const valueAt = VARIABLE.size + record.readUInt32LE(VARIABLE.nameLength);
  if (valueAt + record.readUInt32LE(VARIABLE.valueLength) !== record.length) throw damaged('a variable has an invalid size');
  const name = record.toString('utf16le', VARIABLE.size, valueAt);
  if (valueAt % 2 !== 0 || !name.endsWith('\0')) throw damaged('a variable has an invalid name');
  return {
    guid: readGuid(record, VARIABLE.guid),
    name: name.slice(0, -1),
    attributes: record.readUInt32LE(VARIABLE.attributes),
    value: record.subarray(valueAt),
    time: record.subarray(VARIABLE.time, VARIABLE.keyIndex),
    monotonicCount: record.readBigUInt64LE(VARIABLE.count),
    keyIndex: record.readUInt32LE(VARIABLE.keyIndex),
  };
}

function renderRecord(variable: UefiVariable): Buffer {
  const name = Buffer.from(`${variable.name}\0`, 'utf16le');
  const header = Buffer.alloc(VARIABLE.size);
  header.writeUInt16LE(START_MARK);
  header.writeUInt8(ADDED, VARIABLE.state);
  header.writeUInt32LE(variable.attributes, VARIABLE.attributes);
  header.writeBigUInt64LE(variable.monotonicCount ?? 0n, VARIABLE.count);
  header.set(variable.time, VARIABLE.time);
  header.writeUInt32LE(variable.keyIndex ?? 0, VARIABLE.keyIndex);
  header.writeUInt32LE(name.length, VARIABLE.nameLength);
  header.writeUInt32LE(variable.value.length, VARIABLE.valueLength);
  header.set(guidBytes(variable.guid), VARIABLE.guid);
  const length = name.length + variable.value.length;
  return Buffer.concat([header, name, variable.value, Buffer.alloc(aligned(length) - length, ERASED)]);
}

/** The variables as the firmware sees them. @throws Fault `invalid` */
export function readVariables(flash: Buffer): UefiVariable[] {
  const variables = new Map<string, UefiVariable>();
  const complete = new Set<string>();
  for (let rest = variableArea(flash); rest.length >= VARIABLE.size && rest.readUInt16LE() === START_MARK;) {
    const record = rest.subarray(0, recordLength(rest));
    rest = rest.subarray(aligned(record.length));
    const state = record[VARIABLE.state];
    if (state !== ADDED && state !== IN_TRANSITION) continue;
    const variable = parseRecord(record);
    const key = variableKey(variable);
    if (!complete.has(key)) variables.set(key, variable);
    if (state === ADDED) complete.add(key);
  }
  return [...variables.values()];
}

/** A copy of the flash image with exactly these variables. All bytes around them stay. @throws Fault `invalid` */
export function withVariables(flash: Buffer, variables: readonly UefiVariable[]): Buffer {
  const copy = Buffer.from(flash);
  const area = variableArea(copy);
  const records = Buffer.concat(variables.map(renderRecord));
  if (records.length > area.length) throw invalid(`The UEFI variables need ${records.length} bytes, but the NVRAM holds ${area.length}`);
  area.fill(ERASED).set(records);
  return copy;
}
