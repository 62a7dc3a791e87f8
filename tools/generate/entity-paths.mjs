/** Lists the kinds of objects of the API as a type, from the OpenAPI description. An object is what can be deleted by its name. */
import { readFileSync, writeFileSync } from 'node:fs';

/** @type {{ paths: Record<string, object> }} */
const { paths } = JSON.parse(readFileSync('docs/reference/openapi.json', 'utf8'));
const patterns = Object.entries(paths)
  .filter(([path, methods]) => path.startsWith('/1.0/') && path.endsWith('}') && 'delete' in methods)
  .map(([path]) => path.slice('/1.0/'.length).replace(/\{[^}]*\}/g, '*'));

writeFileSync(
  'libs/api/src/server/entity-paths.generated.ts',
  `// Generated from docs/reference/openapi.json by \`npm run gen\`. Do not edit.

/** The URL of each kind of object, below \`/1.0/\`. \`*\` is one name. The web console does not compile until it knows each. */
export type EntityPath =
${patterns.map((pattern) => `  | '${pattern}'`).join('\n')};
`,
);
