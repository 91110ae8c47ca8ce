// Applies the files that `npm run generate` writes to drizzle/.
import { migrate } from 'drizzle-orm/node-postgres/migrator';
import { db } from './stores.ts';

await migrate(db, { migrationsFolder: 'drizzle' });
await db.$client.end();
