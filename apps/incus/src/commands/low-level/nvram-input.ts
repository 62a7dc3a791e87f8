import { isBase64, isHex } from '@incus/api/instances/nvram.js';
import { isGuid, resolveGuid, VENDOR_GUIDS } from '@incus/api/instances/uefi-guids.js';
import { splitOnce } from '../../input/key-values.js';

export interface VariableName {
  readonly guid: string;
  readonly name: string;
}

const GUID_LENGTH = 36;

/** `NAME` for a global variable, `GUID:NAME`, `GUID-NAME`, or `NAME-GUID` as in efivarfs. */
export function parseVariable(text: string): VariableName {
  const [vendor, name] = splitOnce(text, ':');
  if (text.includes(':')) return { guid: resolveGuid(vendor), name };
  const [head, tail] = [text.slice(0, GUID_LENGTH), text.slice(-GUID_LENGTH)];
  if (isGuid(head) && text.startsWith(`${head}-`)) return { guid: resolveGuid(head), name: text.slice(GUID_LENGTH + 1) };
  if (isGuid(tail) && text.endsWith(`-${tail}`)) return { guid: resolveGuid(tail), name: text.slice(0, -GUID_LENGTH - 1) };
  return { guid: VENDOR_GUIDS.EFI_GLOBAL_VARIABLE, name: text };
}

/** A value in one of the binary formats. Only that of efivarfs includes attributes. */
export function parseBytes(input: Buffer, format: string): { readonly value: Buffer; readonly attributes?: number } {
  if (format === 'hex' || format === 'base64') {
    const text = input.toString().replace(/\s/g, '');
    if (!(format === 'hex' ? isHex : isBase64)(text)) throw new Error(`The value is not valid ${format}`);
    return { value: Buffer.from(text, format) };
  }
  if (format === 'binary') return { value: input };
  if (input.length < 4) throw new Error('The value is too short: efivarfs files begin with 4 bytes of attributes');
  return { value: input.subarray(4), attributes: input.readUInt32LE() };
}
