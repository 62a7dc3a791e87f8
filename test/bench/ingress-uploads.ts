/** The speed of uploads by curl from far away. */
import { execFile } from 'node:child_process';
import { writeFileSync } from 'node:fs';
import { promisify } from 'node:util';
import { farLink } from '../fixtures/far-link.js';
import { median } from './store-measure.js';

const NEAR = '127.0.74.7';
const BYTES = 64 * 1024 ** 2;

/** @param file Is created. @returns Medians of bytes a second, by HTTP/1.1 and by HTTP/2. */
export async function uploads(address: string, host: string, file: string, rounds: number): Promise<{ one: number; two: number }> {
  writeFileSync(file, Buffer.alloc(BYTES));
  const link = await farLink(NEAR, address);
  const speedBy = async (version: string): Promise<number> => {
    const args = [
      '-fksS',
      '--noproxy',
      '*',
      '--connect-to',
      `::${NEAR}:`,
      '-H',
      'Expect:',
      '-w',
      '\\n%{speed_upload}',
      version,
      '-T',
      file,
    ];
    return Number((await promisify(execFile)('curl', [...args, `https://${host}/file`])).stdout.split('\n').at(-1));
  };
  const speeds = { one: [] as number[], two: [] as number[] };
  try {
    for (let round = 0; round < rounds; round++) {
      speeds.one.push(await speedBy('--http1.1'));
      speeds.two.push(await speedBy('--http2'));
    }
  } finally {
    link.close();
  }
  return { one: median(speeds.one), two: median(speeds.two) };
}
