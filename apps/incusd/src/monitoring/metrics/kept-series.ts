import { setImmediate as nextTurn } from 'node:timers/promises';
import { firstOf } from '../../core/first-of.js';
import { heading, labelsText, type Sample, type SeriesType } from './exposition.js';

/** So many objects share their text, and are written in one turn of the event loop. */
const PAGE = 100;

export interface Family<Key> {
  readonly name: string;
  readonly type: SeriesType;
  readonly help: string;
  readonly samplesOf: (key: Key) => readonly Sample[];
}

interface Page<Key> {
  readonly project: string;
  readonly keys: Set<Key>;
  /** One for each family. */
  texts: readonly Buffer[];
}

/** The series of many objects as text. A scrape writes only those of the pages with a changed object again. */
export class KeptSeries<Key> {
  private readonly pages = new Set<Page<Key>>();
  private readonly pageOfKey = new Map<Key, Page<Key>>();
  /** The page that gets the next object of each project. */
  private readonly open = new Map<string, Page<Key>>();
  private readonly changed = new Set<Page<Key>>();
  /** For a caller who sees all projects. Undefined after a change. */
  private whole: readonly Buffer[] | undefined;

  constructor(private readonly families: readonly Family<Key>[]) {}

  /** Notes that an object is new, or has different samples. */
  touch(key: Key, project: string): void {
    if (this.pageOfKey.get(key)?.project !== project) this.remove(key);
    const page = this.pageOfKey.get(key) ?? this.openPage(project);
    page.keys.add(key);
    this.pageOfKey.set(key, page);
    this.changed.add(page);
    this.whole = undefined;
  }

  remove(key: Key): void {
    const page = this.pageOfKey.get(key);
    if (page === undefined) return;
    this.pageOfKey.delete(key);
    page.keys.delete(key);
    this.changed.add(page);
    this.whole = undefined;
    if (page.keys.size > 0) return;
    this.pages.delete(page);
    this.changed.delete(page);
    if (this.open.get(page.project) === page) this.open.delete(page.project);
  }

  /** @param allowed The projects of a restricted caller. */
  async pieces(allowed: ReadonlySet<string> | undefined): Promise<readonly Buffer[]> {
    for (let written = 0; this.changed.size > 0;) {
      for (const page of firstOf(this.changed, 1)) written += this.write(page);
      if (written < PAGE) continue;
      written = 0;
      await nextTurn();
    }
    if (allowed === undefined) return (this.whole ??= this.join([...this.pages]));
    return this.join([...this.pages].filter(({ project }) => allowed.has(project)));
  }

  private openPage(project: string): Page<Key> {
    const last = this.open.get(project);
    if (last !== undefined && last.keys.size < PAGE) return last;
    const page: Page<Key> = { project, keys: new Set(), texts: [] };
    this.pages.add(page);
    this.open.set(project, page);
    return page;
  }

  /** @returns The number of its objects. */
  private write(page: Page<Key>): number {
    page.texts = this.families.map(({ name, samplesOf }) => {
      const samples = [...page.keys].flatMap((key) => samplesOf(key));
      return Buffer.from(samples.map(([labels, value]) => `${name}{${labelsText(labels)}} ${Number(value)}\n`).join(''));
    });
    this.changed.delete(page);
    return page.keys.size;
  }

  /** A family without samples has no heading either. */
  private join(pages: readonly Page<Key>[]): Buffer[] {
    return this.families.flatMap(({ name, type, help }, at) => {
      const texts = pages.flatMap((page) => page.texts[at] ?? []).filter(({ length }) => length > 0);
      return texts.length === 0 ? [] : [Buffer.concat([Buffer.from(heading(name, type, help)), ...texts])];
    });
  }
}
