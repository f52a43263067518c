// Adds a turn to a LangGraph thread.
import { MessagesAnnotation, START, StateGraph } from "@langchain/langgraph"
import { Starcite } from "starcite"
import { StarciteSaver } from "starcite/langgraph"

const reply = ({ messages }) => ({ messages: [["ai", `Message ${messages.length}`]] }) // your model
const checkpointer = new StarciteSaver(new Starcite("http://127.0.0.1:4000"), { compress: true })
const builder = new StateGraph(MessagesAnnotation).addNode("reply", reply).addEdge(START, "reply")
const graph = builder.compile({ checkpointer })
const state = await graph.invoke({ messages: ["Hello"] }, { configurable: { thread_id: "1" } })
console.log(state.messages.at(-1).content)
