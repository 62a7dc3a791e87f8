/** Copies the version from package.json into the sources. */
import { writeFileSync } from 'node:fs';
import { VERSION } from '../version.mjs';

writeFileSync(
  'libs/api/src/server/version.generated.ts',
  `// Generated from package.json by \`npm run gen\`. Do not edit.\nexport const PACKAGE_VERSION = '${VERSION}';\n`,
);
