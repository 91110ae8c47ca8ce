import { expect, it } from 'vitest';
import { withoutFileNames } from './written-names.ts';

it.each([
  [
    'rsync: [sender] send_files failed to open "/state/sessions/sess_1 2": Permission denied (13)',
    'rsync: [sender] send_files failed to open "/state/sessions/…": Permission denied (13)',
  ],
  ["cp: can't copy 'sess_1' to 'var/it's.db': No space", "cp: can't copy '…' to 'var/…': No space"],
  ['rsync error: timeout in data send/receive', 'rsync error: timeout in data send/receive'],
])('the message %s keeps only its directories', (message, shown) => {
  expect(withoutFileNames(message)).toBe(shown);
});
