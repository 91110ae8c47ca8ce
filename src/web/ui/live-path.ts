/**
 * The path of the page's event stream. After an update a tab may be older than its voter. Raise the number when an
 * older script cannot render the messages; such a tab then reloads.
 */
export const livePath = '/live/2';
