/** Proxmox keeps the state of swtpm in one file, in its "linear" format: a table of files, of which the first is the permanent state. */
import { invalid } from '@incus/base/fault.js';

const MAGIC = 0x737774706d6c696en;
const TABLE_AT = 12;

/** @returns What swtpm keeps in `tpm2-00.permall`. Undefined: the TPM has never run. @throws Fault `invalid` */
export function permanentTpmState(store: Buffer): Buffer | undefined {
  if (store.every((byte) => byte === 0)) return undefined;
  const isKnown = store.length >= TABLE_AT + 8 && store.readBigUInt64LE(0) === MAGIC && store[8] === 1;
  const [at, bytes] = isKnown ? [store.readUInt32LE(TABLE_AT), store.readUInt32LE(TABLE_AT + 4)] : [Infinity, 0];
  if (at + bytes > store.length)
    throw invalid('The TPM state in the backup is damaged or has an unknown format. Import without it: --device tpm,type=none');
  return at === 0 || bytes === 0 ? undefined : store.subarray(at, at + bytes);
}
