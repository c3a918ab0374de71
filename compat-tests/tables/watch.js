// Watches a table as a web page does: `node watch.js URL` prints the data of each change as a line. Its connections, and what goes
// wrong, stand in the standard error; an EventSource connects again by itself.
import { EventSource } from 'eventsource'

const source = new EventSource(process.argv[2])
source.onopen = () => console.error('watching')
source.onerror = ({ code, message }) => console.error(`cut off: ${code ?? ''} ${message ?? ''}`)
for (const change of ['put', 'delete']) source.addEventListener(change, ({ data }) => console.log(data))
source.addEventListener('restart', () => {
  console.error('told to drop all rows and begin anew')
  process.exit(1)
})
// The library's reconnect timer does not keep the process alive.
setInterval(() => {}, 60_000)
