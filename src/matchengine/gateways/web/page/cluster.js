// The nodes of the cluster, and who has led it.

import { Socket, cluster } from "./api.js";
import { byId, row, timeOf } from "./dom.js";
import { showRates } from "./rates.js";

const LEADERS = 8;

export function watchCluster() {
  let socket = null;
  // The gateway does not ask the nodes for a page in the background.
  const adapt = () => {
    socket?.end();
    socket = document.hidden ? null : new Socket("/cluster", { onMessage: render, onClose: tellSilence });
  };
  document.addEventListener("visibilitychange", adapt);
  adapt();
}

function tellSilence() {
  byId("health").textContent = "The gateway does not answer.";
  showRates(null);
}

function render({ nodes, mayFail, agree, hashIndex, leaders, totals, executesOnce }) {
  cluster.executesOnce ||= executesOnce;
  showRates(totals);
  const leader = nodes.some((node) => node.role === "leader");
  byId("health").textContent = leader
    ? `${mayFail} more ${mayFail === 1 ? "node" : "nodes"} may fail.`
    : "There is no leader. Orders wait.";
  byId("nodes").replaceChildren(...nodes.map((each) => node(each, agree, hashIndex)));
  const now = Date.now();
  const shown = leaders.slice(-LEADERS);
  byId("leaders").replaceChildren(...shown.map((each, place) => term(each, shown[place + 1]?.since ?? now)));
}

function node({ id, address, role, term, lag, syncMicroseconds, residentBytes, stateHash }, agree, hashIndex) {
  if (role === "no answer") return row([id || address, ["does not answer", "gone"], "", "", "", "", ""]);
  const cells = [
    id || address,
    role,
    term,
    lag === null ? "" : `${lag} ${lag === 1 ? "entry" : "entries"}`,
    syncMicroseconds ? `${(syncMicroseconds / 1000).toFixed(1)} ms` : "",
    residentBytes ? `${Math.round(residentBytes / 2 ** 20)} MiB` : "",
    stateHash ? [`${agree ? "✓" : "✗ differs"} ${stateHash.slice(0, 8)}`, agree ? "" : "gone"] : "",
  ];
  const line = row(cells, role === "leader" ? "leads" : "");
  if (stateHash) line.lastChild.title = `Hash of the whole state after entry ${hashIndex}`;
  return line;
}

function term({ id, term, since }, until) {
  const item = document.createElement("li");
  item.textContent = `${id || "no leader"} since ${timeOf(since)}`;
  item.title = id ? `${item.textContent}, term ${term}` : item.textContent;
  item.className = id ? "" : "gone";
  // The logarithm keeps short terms visible beside long ones.
  item.style.setProperty("--part", Math.log(2 + (until - since) / 1000));
  return item;
}
