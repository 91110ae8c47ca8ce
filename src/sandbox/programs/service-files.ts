/** `service-files.js` serves one static site, or the kept assets of all services. */
import { serveFiles } from '../files/server.ts';

void serveFiles(process.argv.slice(2)).then((code) => process.exit(code));
