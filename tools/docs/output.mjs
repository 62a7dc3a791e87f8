import { createHash } from 'node:crypto';
import { mkdirSync, writeFileSync } from 'node:fs';
import { dirname, join, parse } from 'node:path';
import { brotliCompressSync, constants, gzipSync } from 'node:zlib';

const TEXT = /\.(html|css|js|json|svg)$/;
/** The best quality would take ten times as long as the rest of the manual's build. */
const BROTLI = { params: { [constants.BROTLI_PARAM_QUALITY]: 5 } };

/** The directory of the site. Each text file gets compressed copies beside it, which the daemon serves as they are. */
export class Output {
  /** @param {string} folder @param {string} base */
  constructor(folder, base) {
    this.folder = folder;
    this.base = base;
  }

  /** @param {string} name @param {string | Buffer} content */
  write(name, content) {
    const path = join(this.folder, name);
    mkdirSync(dirname(path), { recursive: true });
    writeFileSync(path, content);
    if (!TEXT.test(name)) return;
    writeFileSync(`${path}.br`, brotliCompressSync(content, BROTLI));
    writeFileSync(`${path}.gz`, gzipSync(content));
  }

  /**
   * Writes a file under a name that changes with its content, so that browsers can keep it.
   * @param {string} file
   * @param {string | Buffer} content
   * @returns Its URL.
   */
  asset(file, content) {
    const { name, ext } = parse(file);
    const path = `assets/${name}-${createHash('sha256').update(content).digest('hex').slice(0, 10)}${ext}`;
    this.write(path, content);
    return `${this.base}${path}`;
  }
}
