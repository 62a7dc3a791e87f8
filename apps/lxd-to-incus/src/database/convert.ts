import type { Connection } from '@incus/db/sqlite/connection.js';
import { convertDatabase } from '@incus/db/takeover/conversion/convert-database.js';
import type { Finding } from '@incus/db/takeover/finding.js';
import type { SourceDatabase } from '@incus/db/takeover/source-database.js';
import type { SourceFacts } from '@incus/db/takeover/source-facts.js';
import { authorizationScriptletError } from '@incus/incusd-app/core/access/scriptlet/authorization-scriptlet.js';

/** {@link convertDatabase} with the daemon's check of scriptlets. */
export const convert = (
  file: string,
  source: SourceDatabase,
  server: SourceFacts,
  dir: string,
  finish?: (taken: Connection) => void,
): Finding[] => convertDatabase(file, source, server, { dir, finish, checkScriptlet: authorizationScriptletError });
