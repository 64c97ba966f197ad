-- echoer: replies to every call with the call's message.
return require("bench").echo
