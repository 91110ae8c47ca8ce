/** A prompt without echo for a value that may have several lines. */
import { createInterface } from 'node:readline';
import type { Readable } from 'node:stream';
import type { Output } from '../client/context.ts';

/** The lines of one paste arrive closer together than this. */
const pasteGapMs = 300;

/**
 * Reads until a line has ended and nothing follows. A PEM block is read to its end, however slowly it arrives. Unread
 * lines would go to the user's shell and its history. Ctrl-D ends the input, and Ctrl-C ends the process.
 */
export async function readPasted(input: Readable, prompts: Pick<Output, 'write'>, prompt: string): Promise<Buffer> {
  // Without an output stream, readline does not echo.
  const lines = createInterface({ input, terminal: true, historySize: 0 });
  let text = '';
  let timer: NodeJS.Timeout | undefined;
  let isInterrupted = false;
  const closeIfComplete = (): void => {
    if (lines.line === '' && text.lastIndexOf('-----BEGIN ') <= text.lastIndexOf('-----END ')) lines.close();
  };
  lines.on('line', (line) => {
    text += `${line}\n`;
    clearTimeout(timer);
    timer = setTimeout(closeIfComplete, pasteGapMs);
  });
  lines.once('SIGINT', () => {
    isInterrupted = true;
    lines.close();
  });
  await Promise.all([new Promise((resolve) => lines.once('close', resolve)), prompts.write(prompt)]);
  clearTimeout(timer);
  await prompts.write('\n');
  if (isInterrupted) process.kill(process.pid, 'SIGINT');
  return Buffer.from(isInterrupted ? '' : text);
}
