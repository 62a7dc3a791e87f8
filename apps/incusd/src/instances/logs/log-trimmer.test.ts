import { closeSync, mkdirSync, mkdtempSync, openSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, test } from '@jest/globals';
import { pino } from 'pino';
import type { Settings } from '../../core/config/settings.js';
import { LOG_BYTES_MAX, LogTrimmer, TRIM_NOTICE } from './log-trimmer.js';

test('a long log keeps its last lines, and its writer continues; the log of the daemon stays whole', async () => {
  const base = mkdtempSync(join(tmpdir(), 'trim-'));
  const paths = { logs: join(base, 'logs'), run: join(base, 'run') };
  const text = 'a line\n'.repeat(LOG_BYTES_MAX / 4);
  const trimmed = [join(paths.logs, 'v1/qemu.log'), join(paths.run, 'v1/fs-1.log'), join(paths.logs, 'dnsmasq.br0.log')];
  for (const parent of Object.values(paths)) mkdirSync(join(parent, 'v1'), { recursive: true });
  const writers = [...trimmed, join(paths.logs, 'incusd.log')].map((path) => openSync(path, 'a'));
  try {
    for (const writer of writers) writeFileSync(writer, text);
    await new LogTrimmer({ paths } as Settings, pino({ enabled: false }), { removeOrphans: () => Promise.resolve() }).trimAll();
    for (const writer of writers) writeFileSync(writer, 'later\n');
    for (const path of trimmed) {
      const kept = readFileSync(path, 'utf8');
      expect(kept.replaceAll('a line\n', '')).toBe(`${TRIM_NOTICE}later\n`);
      expect(Math.round(kept.length / 1024)).toBe(1024);
    }
    expect(readFileSync(join(paths.logs, 'incusd.log')).length).toBe(text.length + 6);
  } finally {
    for (const writer of writers) closeSync(writer);
    rmSync(base, { recursive: true });
  }
});
