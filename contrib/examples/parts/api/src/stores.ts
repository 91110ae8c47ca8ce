// `database: postgres` and `redis: true` set these variables. Each environment has its own servers.
import { drizzle } from 'drizzle-orm/node-postgres';

export const db = drizzle({ connection: { connectionString: process.env.DATABASE_URL } });
// The pool replaces a lost connection, but an error without a listener would end the process.
db.$client.on('error', console.error);

export const connection = { url: process.env.REDIS_URL };
