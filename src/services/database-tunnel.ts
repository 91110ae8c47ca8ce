/**
 * `database connect` is a one-off command that the host itself provides. Its standard input and output carry HTTP/2,
 * with one stream for each connection of a database client. So a connection that is not read delays no other.
 */
import { applicationName } from './postgres.ts';

/** It takes --read-only, and ends with an `errorLine`. */
export const connectCommand = 'claudecluster-database-connect';

/** Each stream names the password that its client must give. */
export const passwordHeader = 'claudecluster-password';

/** The role of read-only logins. It has no password, so it cannot log in at the database's own port. */
export const readerName = 'claudecluster_reader';

export const tunnelUser = (readOnly: boolean): string => (readOnly ? readerName : applicationName);

/** HTTP/2's default of 64 KB would limit a connection to 1 MB/s at a distance of 60 ms. */
export const tunnelWindowBytes = 1 << 20;
