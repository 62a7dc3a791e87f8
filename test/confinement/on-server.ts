/** Runs the table against the installed daemon, and prints the results as JSON. Its arguments are the directory of the programs and an OCI image. */
import { play } from './play.js';
import { TRIALS_OF_ANY_DAEMON } from './table.js';

const [programs = '', image = ''] = process.argv.slice(2);
const compose = { client: 'incus', environment: {}, image };
const daemon = { socket: '/var/lib/incus/unix.socket', programs, compose, logs: process.env['INCUS_CONFINEMENT_LOGS'] };
console.log(JSON.stringify(await play(daemon, TRIALS_OF_ANY_DAEMON, console.error)));
