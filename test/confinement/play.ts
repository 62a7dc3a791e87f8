import { Bed, type Daemon } from './bed.js';
import { hostHas } from './needs.js';
import { Refusal, type Result, type Results, type Trial } from './row.js';

async function playTrial(bed: Bed, trial: Trial): Promise<Results> {
  const lacking = [...new Set(trial.rows.map(({ needs }) => needs))].filter((need) => need !== undefined && !hostHas(need));
  const rows = trial.rows.filter(({ needs }) => !lacking.includes(needs));
  const skipped = trial.rows.map(({ id, needs }): [string, Result] => [id, { outcome: 'skipped', detail: `needs ${needs}` }]);
  const all = (result: Result): Results => Object.fromEntries(rows.map(({ id }) => [id, result]));
  const played = await bed
    .scope(() => (rows.length === 0 ? Promise.resolve({}) : trial.play(bed, rows)))
    .catch((error: unknown) => all(error instanceof Refusal ? error.result : { outcome: 'void', detail: String(error) }));
  return { ...Object.fromEntries(skipped), ...all({ outcome: 'void', detail: 'The trial gave no result' }), ...played };
}

/** Runs the trials, or those that `INCUS_CONFINEMENT_TRIALS` names. One that breaks makes its rows `void`. */
export function play(daemon: Daemon, trials: readonly Trial[], report: (line: string) => void = () => undefined): Promise<Results> {
  return Bed.use(daemon, async (bed) => {
    let results: Results = {};
    for (const trial of chosen(trials)) {
      const started = performance.now();
      results = { ...results, ...(await playTrial(bed, trial)) };
      report(`${trial.name}: ${((performance.now() - started) / 1000).toFixed(1)} s`);
    }
    return results;
  });
}

export function chosen(trials: readonly Trial[]): Trial[] {
  const names = process.env['INCUS_CONFINEMENT_TRIALS']?.split(',');
  return trials.filter(({ name }) => names === undefined || names.includes(name));
}
