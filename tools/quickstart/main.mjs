/**
 * `npm run quickstart`: from a fresh clone to a running cluster of three members. Safe to repeat.
 *
 *   -- --single    one daemon instead of three
 *   -- --fake      no containers, even where they could run
 *   -- --kill      kills the leader again, in a cluster that is there
 *   -- --as-built  installs and builds nothing
 *   -- --stop      removes everything again
 *
 * Plain Node, because it runs before anything is installed.
 */
import { build, install } from './install.mjs';
import { cluster } from './cluster.mjs';
import { say } from './command.mjs';
import { choosePlace, claim, placesMade } from './place.mjs';
import { single } from './single.mjs';
import { stop } from './stop.mjs';

const asked = new Set(process.argv.slice(2));
const known = new Set(['--single', '--fake', '--kill', '--as-built', '--stop']);
for (const flag of asked) {
  if (known.has(flag)) continue;
  console.error(`${flag} is not known here: ${[...known].join(', ')} are.`);
  process.exit(2);
}

if (asked.has('--stop')) {
  const places = placesMade();
  for (const place of places) await stop(place);
  if (places.length === 0) console.log('Nothing to stop.');
} else {
  const place = choosePlace({ isFake: asked.has('--fake') });
  if (place.whyFake !== undefined)
    say(`${place.whyFake}: running on the fake driver. The daemons and their API are real, the containers are not`);
  if (!asked.has('--as-built')) {
    install(place);
    build();
  }
  claim(place);
  if (asked.has('--single')) await single(place);
  else await cluster(place, { kills: asked.has('--kill') });
}
