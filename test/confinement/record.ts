/** Runs the table against stock Incus, and writes `recorded.json`. Start it with record.mjs. */
import { execFileSync } from 'node:child_process';
import { writeFileSync } from 'node:fs';
import { release } from 'node:os';
import { stockDaemon70 } from '../fixtures/stock-daemon-70.js';
import { playLocally } from './local.js';
import { hasAppArmor } from './needs.js';
import { hasCgroup2 } from './processes.js';
import { readRecording, type Recording, RECORDING_PATH } from './recording.js';
import { ALL_ROWS, CONTAINER_TRIALS, VM_TRIALS } from './table.js';

const results = await playLocally([...CONTAINER_TRIALS, ...VM_TRIALS], { flavour: 'stock', withVm: true, report: console.log });
for (const [id, { outcome, detail }] of Object.entries(results)) if (outcome === 'void') console.log(`${id} shows nothing: ${detail}`);

// The trials that INCUS_CONFINEMENT_TRIALS leaves out keep their outcomes.
const former = readRecording().outcomes;
const kernel = /^\d+\.\d+/.exec(release())?.[0];
const recording: Recording = {
  daemon: `Incus ${execFileSync(stockDaemon70() ?? '', ['--version'], { encoding: 'utf8' }).trim()}`,
  host: `Linux ${kernel}, cgroup v${hasCgroup2() ? 2 : 1}, ${hasAppArmor() ? 'with' : 'without'} AppArmor`,
  outcomes: Object.fromEntries(
    ALL_ROWS.flatMap(({ id }) => {
      const outcome = results[id]?.outcome ?? former[id];
      return outcome === undefined ? [] : [[id, outcome]];
    }),
  ),
};
writeFileSync(RECORDING_PATH, `${JSON.stringify(recording, undefined, 2)}\n`);
