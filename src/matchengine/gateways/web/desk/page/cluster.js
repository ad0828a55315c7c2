// The nodes of the cluster, and who has led it.

import { Socket } from "./api.js";
import { byId, element, timeOf } from "./dom.js";
import { Source, blame } from "./freshness.js";
import { Poll } from "./poll.js";
import { showRates } from "./rates.js";
import { Table } from "./table.js";

const LEADERS = 8;
const DETAILS_MS = 5000;

const ROLES = {
  leader: ["leader", "leads"],
  pre_candidate: "seeks a majority",
  candidate: "asks for votes",
  shutdown: ["shut down", "gone"],
  "no answer": ["does not answer", "gone"],
};

const source = new Source("cluster-panel");
const COLUMNS = {
  Node: ({ id, address }) => element("span", { title: address ?? id }, id || address || "unknown"),
  Role: ({ role }) => ROLES[role] ?? role,
  Term: ({ term }) => term || "",
  Behind: ({ lag }) => (Number.isInteger(lag) ? `${lag} ${lag === 1 ? "entry" : "entries"}` : ""),
  State: state,
};
const OPERATORS_COLUMNS = {
  Sync: ({ syncMicroseconds }) => (syncMicroseconds ? `${(syncMicroseconds / 1000).toFixed(1)} ms` : ""),
  Memory: ({ residentBytes }) => (residentBytes ? `${Math.round(residentBytes / 2 ** 20)} MiB` : ""),
};
let table = new Table("nodes", COLUMNS);
/** What only an operator may know of each node. */
let details = [];

/** Also show each node's address, memory and disk time. */
export function showNodesToOperator(signer) {
  table = new Table("nodes", { ...COLUMNS, ...OPERATORS_COLUMNS });
  const read = async () => ({ nodes: details } = await signer.read("/operator/nodes"));
  new Poll(read, DETAILS_MS, source);
}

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

function tellSilence(error) {
  blame("");
  source.fail(error);
  byId("health").textContent = "The gateway does not answer.";
  showRates(null);
}

function render({ nodes, mayFail, agree, hashIndex, leaders, totals }) {
  source.succeed();
  showRates(totals);
  const leader = nodes.some((node) => node.role === "leader");
  blame(leader ? "" : "the cluster has no leader");
  byId("health").textContent = leader
    ? `${mayFail ? `${mayFail} more` : "No"} ${mayFail > 1 ? "nodes" : "node"} may fail.`
    : "There is no leader. Orders wait.";
  const detailsOf = (node, place) => (details[place]?.id === node.id ? details[place] : {});
  table.show(nodes.map((node, place) => ({ ...detailsOf(node, place), ...node, agree, hashIndex })));
  const now = Date.now();
  const shown = leaders.slice(-LEADERS);
  byId("leaders").replaceChildren(...shown.map((each, place) => term(each, shown[place + 1]?.since ?? now)));
}

function state({ stateHash, agree, hashIndex }) {
  if (!stateHash) return "";
  const hash = `${agree ? "✓" : "✗ differs"} ${stateHash.slice(0, 8)}`;
  return [element("span", { title: `Hash of the whole state after entry ${hashIndex}` }, hash), agree ? "" : "gone"];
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
