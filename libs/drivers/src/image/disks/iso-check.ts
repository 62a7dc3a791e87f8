import { invalid } from '@incus/base/fault.js';
import { diskFormatOf, hasAt, readEnds } from './disk-format.js';

/** Offsets in the primary volume descriptor of ISO 9660. */
const [DESCRIPTOR, BLOCK_COUNT, BLOCK_BYTES] = [0x8000, 0x8050, 0x8080];

/** Refuses a file that is provably no whole ISO. Data without any signature passes, as on stock Incus. @throws Fault `invalid` */
export async function checkIso(file: string): Promise<void> {
  const ends = await readEnds(file);
  const { head, bytes } = ends;
  const format = diskFormatOf(ends);
  if (format !== undefined) throw invalid(`The file is a ${format} disk, not an ISO. Import it with --type=disk`);
  if (/^\s*<(!doctype html|html)/i.test(head.toString('latin1', 0, 256)))
    throw invalid('The file is a web page, not an ISO. Download the ISO itself');
  if (!hasAt(head, DESCRIPTOR, '\x01CD001') || head.length < BLOCK_BYTES + 2) return;
  const wanted = head.readUInt32LE(BLOCK_COUNT) * head.readUInt16LE(BLOCK_BYTES);
  if (bytes < wanted) throw invalid(`The ISO is cut short: it has ${bytes} of ${wanted} bytes. Download it again`);
}
