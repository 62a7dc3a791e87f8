/** Fetches what `npm run bench:availability` cannot fetch in its own network. PostgreSQL is only unpacked, so no service starts. */
import { prepare } from './prepare.mjs';

await prepare(['stack servers', 'VM image']);
