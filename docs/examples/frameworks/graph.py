"""Adds a turn to a LangGraph thread."""

from langchain_core.messages import AIMessage, HumanMessage
from langgraph.graph import START, MessagesState, StateGraph
from starcite import Starcite
from starcite.langgraph import StarciteSaver


def reply(state: MessagesState) -> MessagesState:  # Call your model here.
    return {"messages": [AIMessage(f"Message {len(state['messages'])}")]}


saver = StarciteSaver(Starcite("http://127.0.0.1:4000"), compress=True)
graph = StateGraph(MessagesState).add_node(reply).add_edge(START, "reply").compile(saver)
state = graph.invoke(MessagesState(messages=[HumanMessage("Hello")]), {"configurable": {"thread_id": "1"}})
print(state["messages"][-1].content)
