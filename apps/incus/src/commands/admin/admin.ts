import { group } from '../../cli/command.js';
import { acceptClock } from './accept-clock.js';
import { cluster } from './cluster.js';
import { doctor } from './doctor.js';
import { init } from './init.js';
import { recover } from './recover.js';
import { shutdown } from './shutdown.js';
import { sql } from './sql.js';
import { supportBundle } from './support-bundle.js';
import { updateCertificate } from './update-certificate.js';
import { upgradeCheck } from './upgrade-check/upgrade-check.js';
import { verify } from './verify.js';
import { waitready } from './waitready.js';

export const admin = group({
  name: 'admin',
  runnable: false,
  short: 'Manage incus daemon',
  commands: [acceptClock, cluster, doctor, init, recover, shutdown, sql, supportBundle, updateCertificate, upgradeCheck, verify, waitready],
});
