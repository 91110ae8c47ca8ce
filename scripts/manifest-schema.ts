// Writes the JSON Schema of claudecluster.yaml: node scripts/manifest-schema.ts && npm run format
import { writeFileSync } from 'node:fs';
import { manifestJsonSchema } from '../src/project/manifest/manifest-fields.ts';

writeFileSync(
  new URL('../contrib/claudecluster.schema.json', import.meta.url),
  `${JSON.stringify(manifestJsonSchema, null, 2)}\n`,
);
