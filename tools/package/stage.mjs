import { execFileSync } from 'node:child_process';
import { createHash } from 'node:crypto';
import {
  chmodSync,
  existsSync,
  lstatSync,
  lutimesSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs';
import { dirname, join, relative } from 'node:path';
import { npmComponent } from './components.mjs';
import { root } from './place.mjs';

export const HOME = 'usr/lib/incus-ts';

/** The tree that becomes a package. */
export class Stage {
  /**
   * The ELF files, whose shared libraries become dependencies.
   * @type {string[]}
   */
  binaries = [];
  /**
   * The third-party software in the tree, for the SBOM.
   * @type {import('./components.mjs').Component[]}
   */
  components = [];

  /** @param {string} folder */
  constructor(folder) {
    this.folder = folder;
    rmSync(folder, { recursive: true, force: true });
    this.makeFolder('DEBIAN');
  }

  /** @param {string} path */
  makeFolder(path) {
    if (path === '.' || existsSync(join(this.folder, path))) return;
    this.makeFolder(dirname(path));
    mkdirSync(join(this.folder, path), { mode: 0o755, recursive: true });
    chmodSync(join(this.folder, path), 0o755);
  }

  /**
   * An empty directory beside the tree.
   * @param {string} name
   */
  scratch(name) {
    const folder = join(this.folder, '..', name);
    rmSync(folder, { recursive: true, force: true });
    mkdirSync(folder);
    return folder;
  }

  /** @param {string} source @param {string} target */
  add(source, target, mode = 0o644) {
    const from = join(source.startsWith('/') ? '/' : root, source);
    if (!existsSync(from)) throw new Error(`${source} is missing: run 'npm run build' first`);
    this.write(readFileSync(from), target, mode);
  }

  /** @param {string | Buffer} content @param {string} target */
  write(content, target, mode = 0o644) {
    this.makeFolder(dirname(target));
    const path = join(this.folder, target);
    writeFileSync(path, content);
    chmodSync(path, mode);
    if (typeof content !== 'string' && content.toString('latin1', 0, 4) === '\x7fELF') this.binaries.push(path);
  }

  /** @param {string} to @param {string} target */
  link(to, target) {
    this.makeFolder(dirname(target));
    symlinkSync(to, join(this.folder, target));
  }

  /** @param {string} source @param {string} target @param {(path: string) => boolean} isWanted */
  addFolder(source, target, isWanted = () => true) {
    const from = join(root, source);
    if (!existsSync(from)) throw new Error(`${source} is missing: run 'npm run build' first`);
    for (const entry of readdirSync(from, { recursive: true, withFileTypes: true })) {
      const path = relative(from, join(entry.parentPath, entry.name));
      if (entry.isFile() && isWanted(path)) this.add(join(source, path), join(target, path));
    }
  }

  /** @param {string} name @param {RegExp} wanted */
  addModule(name, wanted) {
    this.addFolder(`node_modules/${name}`, `${HOME}/node_modules/${name}`, (path) => wanted.test(path));
    this.components.push(npmComponent(`node_modules/${name}`));
  }

  /** The packages of the shared libraries that our programs load. */
  libraries() {
    if (this.binaries.length === 0) return [];
    const work = join(this.folder, '../shlibdeps');
    mkdirSync(join(work, 'debian'), { recursive: true });
    writeFileSync(join(work, 'debian/control'), 'Source: incus-ts\n\nPackage: incus-ts\nArchitecture: any\n');
    const args = ['-O', '--warnings=0', ...this.binaries.map((path) => `-e${path}`)];
    const found = execFileSync('dpkg-shlibdeps', args, { cwd: work, encoding: 'utf8', stdio: ['ignore', 'pipe', 'pipe'] });
    return /^shlibs:Depends=(.*)$/m.exec(found)?.[1]?.split(', ') ?? [];
  }

  /** @param {Record<string, string>} fields */
  control(fields) {
    const kilobytes = this.files().reduce((sum, path) => sum + Math.ceil(lstatSync(path).size / 1024), 0);
    const sums = this.files().filter((path) => lstatSync(path).isFile());
    /** @param {string} path */
    const line = (path) => `${createHash('md5').update(readFileSync(path)).digest('hex')}  ${relative(this.folder, path)}\n`;
    this.write(sums.map(line).join(''), 'DEBIAN/md5sums');
    return Object.entries({ 'Installed-Size': String(kilobytes), ...fields })
      .filter(([, value]) => value !== '')
      .map(([name, value]) => `${name}: ${value}\n`)
      .join('');
  }

  files() {
    return readdirSync(this.folder, { recursive: true })
      .map(String)
      .filter((path) => !path.startsWith('DEBIAN'))
      .sort()
      .map((path) => join(this.folder, path))
      .filter((path) => !lstatSync(path).isDirectory());
  }

  /** @param {number} seconds */
  setTimes(seconds) {
    const paths = readdirSync(this.folder, { recursive: true }).map((path) => join(this.folder, String(path)));
    // Deepest first, because a change inside a directory updates its time.
    for (const path of [...paths, this.folder].sort((a, b) => b.length - a.length)) lutimesSync(path, seconds, seconds);
  }
}
